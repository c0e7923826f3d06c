package wire

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire/handoff"
)

// clogged is an engine whose writes wait until free is called.
type clogged struct {
	store.Engine
	begun chan struct{} // a write waits
	gate  chan struct{}
}

func (c *clogged) Write(id chunk.ID, a storeapi.Access, off uint32, data []byte, sums []uint32, sync bool) error {
	c.begun <- struct{}{}
	<-c.gate
	return c.Engine.Write(id, a, off, data, sums, sync)
}

func (c *clogged) free() { close(c.gate) }

func newClogged(t *testing.T) (*fixture, *clogged) {
	c := &clogged{begun: make(chan struct{}, 1000), gate: make(chan struct{})}
	return newFixture(t, func(cfg *ServerConfig) { c.Engine, cfg.Engine = cfg.Engine.(store.Engine), c }), c
}

func TestInProcessWritesNeedNoFrames(t *testing.T) {
	f := newFixture(t, nil)
	n := f.inProcess(Hello{})
	n.Conn.out.mu.Lock()
	frames := n.Conn.out.pushed
	n.Conn.out.mu.Unlock()

	whole, part, old := writeCall(8192, random(1, queueLeast)), writeCall(512, random(2, queueLeast+512)), writeCall(0, random(3, queueLeast))
	old.Version = 4
	sendInProcess(n, whole, part, old)
	if whole.Status != OK || part.Status != OK || old.Status != StaleVersion || old.Aux0 != 5 {
		t.Errorf("%v, %v; at another version %v, %d", whole.Status, part.Status, old.Status, old.Aux0)
	}
	if now := n.Conn.out.pushed; now != frames {
		t.Errorf("%d bytes have taken the connection", now-frames)
	}
	read := newCall(OpRead, 0, 8192+queueLeast)
	sendInProcess(n, read)
	want := append(make([]byte, 8192), whole.Data...)
	copy(want[512:], part.Data)
	if read.Status != OK || !bytes.Equal(read.Dst, want) {
		t.Errorf("read: %v, or other data", read.Status)
	}
	sync := writeCall(0, random(4, queueLeast))
	sync.Flags = FlagSync
	if sendInProcess(n, sync); sync.Status != OK || n.Conn.out.pushed == frames {
		t.Errorf("a write that waits for the disk: %v, or it has not taken the connection", sync.Status)
	}
}

// TestWhoReadsAConnectionDoesItsWrites, small ones too, unless they take long. Then the queue does
// the remaining writes, and another goroutine reads on.
func TestWhoReadsAConnectionDoesItsWrites(t *testing.T) {
	f, engine := newClogged(t)
	n := f.inProcess(Hello{})
	var pool handoff.Team
	back := make(collector, 10)
	write := func(block uint32) *Call {
		call := writeCall(block*4096, random(uint64(block), 4096))
		call.Done, call.Team = back, &pool
		return call
	}
	over := errors.New("over")
	turns := 0
	err := pool.Run(func() error {
		switch turns++; turns {
		case 1:
			pool.Open(false)
			n.Send([]*Call{write(0), write(1)})
			n.Send([]*Call{write(2)})
			if len(engine.begun) != 0 {
				t.Error("a write begins before the reader comes to it")
			}
			return pool.Work()
		case 2:
			n.Send([]*Call{write(3)}) // by the connection, as the pool is tired
			return nil
		}
		return over
	})
	if err != over || turns != 3 || len(back) != 0 {
		t.Errorf("%v after %d turns, with %d writes done", err, turns, len(back))
	}
	engine.free()
	for range 4 {
		if call := <-back; call.Status != OK || call.Err != nil {
			t.Errorf("write at %d: %v %v", call.Offset, call.Status, call.Err)
		}
	}
	for block := range uint32(4) {
		if read := must(t, n.Conn, newCall(OpRead, block*4096, 4096)); !bytes.Equal(read.Dst, random(uint64(block), 4096)) {
			t.Errorf("block %d differs", block)
		}
	}
}

// slowBlock is an engine on which writes to the first block wait.
type slowBlock struct {
	store.Engine
	gate chan struct{}
}

func (s *slowBlock) Write(id chunk.ID, a storeapi.Access, off uint32, data []byte, sums []uint32, sync bool) error {
	if off == 0 {
		<-s.gate
	}
	return s.Engine.Write(id, a, off, data, sums, sync)
}

// TestAnInProcessWriteThatWaitsHoldsUpNoOther: the writes may be of different volumes.
func TestAnInProcessWriteThatWaitsHoldsUpNoOther(t *testing.T) {
	engine := &slowBlock{gate: make(chan struct{})}
	f := newFixture(t, func(cfg *ServerConfig) { engine.Engine, cfg.Engine = cfg.Engine.(store.Engine), engine })
	n := f.inProcess(Hello{})
	waits, back := make(collector, 1), make(collector, 1)
	slow := writeCall(0, random(1, queueLeast))
	slow.Done = waits
	n.Send([]*Call{slow})

	over := errors.New("over")
	var pool handoff.Team
	other := writeCall(20*4096, random(2, 4096))
	other.Done, other.Team = back, &pool
	if err := pool.Run(func() error {
		pool.Open(false)
		n.Send([]*Call{other})
		pool.Pass() // its reader has to wait for something else
		return over
	}); err != over {
		t.Error(err)
	}
	if <-back; other.Status != OK || other.Err != nil {
		t.Errorf("%v %v", other.Status, other.Err)
	}
	close(engine.gate)
	<-waits
}

// TestInProcessSessionsEndWhileTheyWrite is for the race detector as well.
func TestInProcessSessionsEndWhileTheyWrite(t *testing.T) {
	f := newFixture(t, nil)
	for session := range uint64(100) {
		n := f.inProcess(Hello{Session: session + 1})
		back := make(collector, 7)
		var calls []*Call
		for i := range uint32(cap(back)) {
			call := writeCall(i*queueLeast, random(uint64(i), queueLeast))
			call.Done = back
			calls = append(calls, call)
		}
		n.Send(calls)
		n.Close(nil)
		for range cap(back) {
			if call := <-back; call.Err != nil && !errors.Is(call.Err, ErrConn) {
				t.Fatal(call.Err)
			}
		}
	}
}

func TestMoreInProcessWritesThanOneConnectionMayHaveGoToo(t *testing.T) {
	f, engine := newClogged(t)
	n := f.inProcess(Hello{})
	const writes = 2 * queueHeld / queueLeast
	back := make(collector, writes)
	var calls []*Call
	for i := range uint32(writes) {
		at := i * queueLeast % (testBlocks * 4096)
		call := writeCall(at, random(uint64(at), queueLeast))
		call.Done = back
		calls = append(calls, call)
	}
	n.Send(append([]*Call(nil), calls...))
	<-engine.begun
	engine.free()
	for range calls {
		<-back
	}
	for i, call := range calls {
		read := newCall(OpRead, call.Offset, queueLeast)
		if sendInProcess(n, read); call.Err != nil || call.Status != OK || !bytes.Equal(read.Dst, call.Data) {
			t.Fatalf("write %d: %v, %v, or other data", i, call.Status, call.Err)
		}
	}
}

// lent is a Buffer that reports each Retain and Release.
type lent struct{ retained, released chan struct{} }

func (l *lent) Retain()  { l.retained <- struct{}{} }
func (l *lent) Release() { l.released <- struct{}{} }

// TestWhatIsLentIsRetainedWhileTheEngineMayReadIt: the call itself is handed back as soon as the
// session ends.
func TestWhatIsLentIsRetainedWhileTheEngineMayReadIt(t *testing.T) {
	f, engine := newClogged(t)
	n := f.inProcess(Hello{Session: 1})
	buffer := &lent{make(chan struct{}, 1), make(chan struct{}, 1)}
	call, back := writeCall(0, random(1, queueLeast)), make(collector, 1)
	call.Buffer, call.Done = buffer, back
	n.Send([]*Call{call})
	<-engine.begun
	n.Close(nil)
	if <-back; !errors.Is(call.Err, ErrConn) || len(buffer.retained) != 1 || len(buffer.released) != 0 {
		t.Errorf("handed back with %v; retained %d times, released %d times", call.Err, len(buffer.retained), len(buffer.released))
	}
	engine.free()
	n = f.inProcess(Hello{Session: 2}) // begins when nothing of the older one is being applied
	read := newCall(OpRead, 0, queueLeast)
	if sendInProcess(n, read); !bytes.Equal(read.Dst, call.Data) {
		t.Errorf("read: %v, %v, or other data", read.Status, read.Err)
	}
	<-buffer.released
}

// TestAnEngineThatHangsKeepsNoInProcessWrite: when the session ends, its calls are handed back with
// their memory. The next session begins when the engine has applied the rest of the old one
// (R2session).
func TestAnEngineThatHangsKeepsNoInProcessWrite(t *testing.T) {
	f, engine := newClogged(t)
	n := f.inProcess(Hello{Session: 1})
	back := make(collector, 2)
	first, second := writeCall(0, random(1, queueLeast)), writeCall(queueLeast, random(2, queueLeast))
	for _, call := range []*Call{first, second} {
		call.Done = back
		n.Send([]*Call{call})
	}
	<-engine.begun
	if n.Oldest() <= 0 {
		t.Error("nothing waits")
	}
	n.Close(nil)
	for range 2 {
		if call := <-back; !errors.Is(call.Err, ErrConn) {
			t.Errorf("handed back with %v", call.Err)
		}
	}
	want := bytes.Clone(first.Data)
	clear(first.Data)

	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := f.server.ConnectInProcess(ctx, Hello{Session: 2}); !errors.Is(err, ErrConn) {
		t.Errorf("a session begins while another's write is being applied: %v", err)
	}
	engine.free()
	n = f.inProcess(Hello{Session: 3})
	read := newCall(OpRead, 0, 2*queueLeast)
	if sendInProcess(n, read); read.Status != OK || !bytes.Equal(read.Dst, append(want, make([]byte, queueLeast)...)) {
		t.Errorf("read: %v, or what was not being applied was applied, or other data", read.Status)
	}
}

func TestInProcessWritesEndWithTheServer(t *testing.T) {
	f, engine := newClogged(t)
	n := f.inProcess(Hello{})
	back := make(collector, 1)
	call := writeCall(0, random(1, queueLeast))
	call.Done = back
	n.Send([]*Call{call})
	<-engine.begun
	closed := make(chan struct{})
	go func() { f.server.Close(); close(closed) }()
	if <-back; !errors.Is(call.Err, ErrConn) {
		t.Errorf("the server has ended: %v, %v", call.Status, call.Err)
	}
	select {
	case <-closed:
		t.Error("the server is closed, and a write is being applied")
	default:
	}
	engine.free()
	<-closed
}
