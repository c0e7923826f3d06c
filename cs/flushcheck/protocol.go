package flushcheck

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/google/uuid"
)

const (
	// DefaultPort is where the server listens.
	DefaultPort = 32000
	// MaxWriters is how many files a client may write.
	MaxWriters = 256

	maxMessage = 32 << 10 // bytes
	// silence is how long either side waits for the other. A client needs the most for filling its
	// files.
	silence = 5 * time.Minute
	// handshakeTimeout is how long an unauthenticated client may hold a connection.
	handshakeTimeout = 10 * time.Second
)

// request is a message of the client. One field is set.
type request struct {
	Hello   *subject  `json:"hello,omitempty"`
	Found   []finding `json:"found,omitempty"` // by writer
	Begin   *outline  `json:"begin,omitempty"`
	Flushed *flushed  `json:"flushed,omitempty"`
	End     bool      `json:"end,omitempty"`
}

// subject says which disk is checked.
type subject struct {
	Host  string `json:"host"`
	Dir   string `json:"dir"`
	Mount string `json:"mount"` // the mount point above Dir
	Boot  string `json:"boot"`  // changes when the machine is restarted
	// Round is what the files say, if they are there. It finds the round of a machine that has got
	// another address or name.
	Round uuid.UUID `json:"round"`
}

// outline is what is needed to read the files of a round.
type outline struct {
	Round   uuid.UUID `json:"round"`
	Writers int       `json:"writers"`
}

func (o outline) check() error {
	if o.Writers < 1 || o.Writers > MaxWriters {
		return fmt.Errorf("invalid number of threads %d: must be between 1 and %d", o.Writers, MaxWriters)
	}
	return nil
}

type flushed struct {
	Writer int   `json:"writer"`
	Block  int64 `json:"block"`
}

// reply is a message of the server.
type reply struct {
	Error   string   `json:"error,omitempty"`
	CutOff  *outline `json:"cut_off,omitempty"`
	Verdict *Verdict `json:"verdict,omitempty"`
}

// Verdict is the result of a round.
type Verdict struct {
	Flushed int64 `json:"flushed"` // blocks that the disk had confirmed in the round
	Lost    int64 `json:"lost"`    // blocks from the first missing one to the last confirmed one
	Files   int   `json:"files"`   // in which blocks are missing
	// Restarted says that the machine has been restarted. If not, its disk has not lost its power.
	Restarted bool `json:"restarted"`
}

// String returns the verdict as a sentence.
func (v Verdict) String() string {
	switch {
	case v.Files > 0:
		return fmt.Sprintf("cache error detected! Flushed data was lost (files affected: %d, blocks lost: %d)", v.Files, v.Lost)
	case !v.Restarted:
		return "inconclusive: the host has not been restarted since the last round"
	case v.Flushed == 0:
		return "inconclusive: the power was cut before any data was written"
	}
	return fmt.Sprintf("no errors: the disk retained all %d flushed blocks", v.Flushed)
}

// link is a connection that carries messages. Several goroutines may send.
type link struct {
	conn  net.Conn
	lines *bufio.Scanner
	mu    sync.Mutex
}

func newLink(conn net.Conn) *link {
	l := &link{conn: conn, lines: bufio.NewScanner(conn)}
	l.lines.Buffer(nil, maxMessage)
	return l
}

func (l *link) send(message any) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.conn.SetWriteDeadline(time.Now().Add(silence)); err != nil {
		return err
	}
	return json.NewEncoder(l.conn).Encode(message)
}

func (l *link) receive(message any) error {
	if err := l.conn.SetReadDeadline(time.Now().Add(silence)); err != nil {
		return err
	}
	if !l.lines.Scan() {
		return cmp.Or(l.lines.Err(), io.EOF)
	}
	return json.Unmarshal(l.lines.Bytes(), message)
}

// ask sends a request and returns the reply.
func (l *link) ask(r request) (answer reply, err error) {
	if err = l.send(r); err == nil {
		err = l.receive(&answer)
	}
	if err != nil {
		return answer, fmt.Errorf("%w: %w", ErrServer, err)
	}
	if answer.Error != "" {
		return answer, errors.New(answer.Error)
	}
	return answer, nil
}
