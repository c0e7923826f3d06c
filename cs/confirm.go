package cs

import (
	"sync/atomic"

	"pstorage/internal/retry"
)

// A virtual machine can be set back to an earlier state together with its memory. Its processes
// then go on as if nothing had happened, and nothing in their memory shows it. But their
// connections are out of step: a connection that was used after that state receives nothing any
// more. So each time a client begins to use the server (wire.ServerConfig.Ask), the server asks the
// leader over its attachment whether it is current, and serves the client once the answer has come.
// An attachment that is out of step brings no answer. To get a new attachment, the server has to
// report its state, which is older than what the leader has received before (R6revert).

// questions numbers the server's questions to the leader.
type questions struct {
	last atomic.Uint64 // number of the last question
	news chan struct{} // signals a question to be sent
}

func (q *questions) init() { q.news = make(chan struct{}, 1) }

// next returns the number of a question that the caller sends itself.
func (q *questions) next() uint64 { return q.last.Add(1) }

// ask has the sender send a question, and returns its number. The answer to it also answers all
// questions before it.
func (q *questions) ask() uint64 {
	n := q.next()
	retry.Wake(q.news)
	return n
}
