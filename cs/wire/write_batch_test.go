package wire

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire/handoff"
)

// countingEngine is an engine with batches that records how many writes each had.
type countingEngine struct {
	store.Engine
	mu      sync.Mutex
	batches []int
}

func (e *countingEngine) WriteBatch(id chunk.ID, a storeapi.Access, batch []storeapi.Part) {
	e.mu.Lock()
	e.batches = append(e.batches, len(batch))
	e.mu.Unlock()
	for i := range batch {
		w := &batch[i]
		w.Err = e.Write(id, a, w.Off, w.Data, w.Sums, false)
	}
}

// followers returns writes, some of which follow each other: five, the second of which has a wrong
// sum, and three; and two if large writes come together too.
func followers(large bool) (calls []*Call, batches []int) {
	add := func(off, length uint32, change func(*Call)) {
		call := writeCall(off, random(uint64(off), int(length)))
		if change != nil {
			change(call)
		}
		calls = append(calls, call)
	}
	const b = chunk.BlockSize
	add(0, b, nil)
	add(b, 2*b, func(c *Call) { c.Sums[1]++ })
	for at := uint32(3); at < 6; at++ {
		add(at*b, b, nil)
	}
	add(7*b, b, nil)                           // there is a gap
	add(8*b, b, func(c *Call) { c.Version-- }) // of another version
	add(9*b, 512, nil)                         // not a whole block
	add(9*b+512, b-512, nil)                   // nor this
	add(10*b, b, nil)                          // the first of three
	add(11*b, b, nil)
	add(12*b, b, nil)
	if !large {
		return calls, []int{5, 3}
	}
	add(20*b, maxBatchBytes-b, nil) // as much as is done at once, with the next
	add(20*b+maxBatchBytes-b, b, nil)
	add(20*b+maxBatchBytes, b, nil)
	return calls, []int{5, 3, 2}
}

func checkFollowers(t *testing.T, c *Conn, calls []*Call, e *countingEngine, batches []int) {
	t.Helper()
	e.mu.Lock()
	defer e.mu.Unlock()
	slices.SortFunc(e.batches, func(a, b int) int { return b - a }) // workers do them in any order
	if !slices.Equal(e.batches, batches) {
		t.Errorf("batches of %v writes, want %v", e.batches, batches)
	}
	for i, call := range calls {
		want, data := OK, call.Data
		switch i {
		case 1:
			want = BadSum
		case 6:
			want = StaleVersion
		}
		if call.Status != want {
			t.Errorf("write %d: %v, want %v", i, call.Status, want)
		}
		if call.Offset%chunk.BlockSize != 0 || call.Length%chunk.BlockSize != 0 || want != OK {
			continue
		}
		if read := must(t, c, newCall(OpRead, call.Offset, call.Length)); !bytes.Equal(read.Dst, data) {
			t.Errorf("write %d: other data are there", i)
		}
	}
}

func TestWritesThatFollowEachOtherAreDoneAtOnce(t *testing.T) {
	for _, network := range []string{"in-process", "pipe"} {
		t.Run(network, func(t *testing.T) {
			e := &countingEngine{}
			f := newFixture(t, func(cfg *ServerConfig) { e.Engine, cfg.Engine = cfg.Engine.(store.Engine), e })
			calls, batches := followers(network == "in-process")
			if network == "in-process" {
				n := f.inProcess(Hello{})
				sendWithPool(t, n, calls)
				checkFollowers(t, n.Conn, calls, e, batches)
				return
			}
			f.sendFrames(calls)
			checkFollowers(t, f.dial(Hello{Session: 1}), calls, e, batches)
		})
	}
}

// sendWithPool sends calls like the goroutine that reads a client's connection.
func sendWithPool(t *testing.T, n *InProcessConn, calls []*Call) {
	t.Helper()
	var pool handoff.Team
	back := make(collector, len(calls))
	for _, call := range calls {
		call.Done, call.Team = back, &pool
	}
	over := errors.New("over")
	if err := pool.Run(func() error {
		pool.Open(false)
		n.Send(slices.Clone(calls))
		return errors.Join(pool.Work(), over)
	}); !errors.Is(err, over) {
		t.Fatal(err)
	}
	for range calls {
		<-back
	}
}

// sendFrames sends calls in one write, and returns the statuses of the replies.
func (f *fixture) sendFrames(calls []*Call) {
	f.t.Helper()
	client, server := newPipe()
	f.server.start(server)
	if _, err := exchangeHello(client, &Hello{}); err != nil {
		f.t.Fatal(err)
	}
	pings := bytes.Repeat(frame(0, newCall(OpPing, 0, 0)), firstBuffer/RequestSize+1) // so much that the server receives more at a time from now on
	go client.Write(pings)
	if _, err := io.CopyN(io.Discard, client, int64(len(pings)/RequestSize*ReplySize)); err != nil {
		f.t.Fatal(err)
	}
	var b []byte
	for i, call := range calls {
		b = append(b, frame(uint64(i), call)...)
	}
	go client.Write(b)
	for range calls {
		var head [ReplySize]byte
		var r reply
		if _, err := io.ReadFull(client, head[:]); err != nil {
			f.t.Fatal(err)
		}
		if err := r.get(head[:]); err != nil {
			f.t.Fatal(err)
		}
		calls[r.id].Status = r.status
	}
	client.Close()
}
