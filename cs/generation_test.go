package cs

import (
	"runtime"
	"slices"
	"testing"

	"pstorage/cs/wire"
	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
)

// Each start reports only a token that is durable in the folder.
func TestTheNextStartKnowsTheOneThatWasAdmitted(t *testing.T) {
	n := create(t, 1025)
	f, first, _ := n.mds.introduced()
	f.admit(&metapb.Admission{})
	f.until(func(b *metapb.Heartbeat) bool { return b.Changed > first.Generation.Changed })
	f.end <- nil
	f, again, _ := n.mds.introduced()
	if again.Generation.Token != first.Generation.Token || again.Generation.Changed <= first.Generation.Changed {
		t.Errorf("the same process says %v, then %v", first.Generation, again.Generation)
	}
	f.end <- nil
	last := again.Generation
	for range 3 { // starts that are not admitted
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		n.open(t)
		f, r, _ := n.mds.introduced()
		g := r.Generation
		if g.Token == last.Token || !slices.Contains(g.Known, first.Generation.Token) ||
			g.Changed < again.Generation.Changed || g.Admitted != first.Generation.Started || g.Place != last.Place {
			t.Errorf("after %v comes %v", last, g)
		}
		if last != again.Generation && g.Changed != last.Changed {
			t.Errorf("a start that was not admitted has made the folder newer: %v, then %v", last, g)
		}
		last = g
		f.end <- nil
	}
}

// Writes to an open chunk, and flushes, change only the chunk's file. Nevertheless the folder gets
// a later time of its last change before the metadata servers learn of them. Without writes and
// flushes, the time stays.
func TestTheFolderHasALaterChangeAfterEachWriteThatIsTold(t *testing.T) {
	n := create(t, 1025)
	f := n.attached()
	f.must(prepareCommand(testChunk, 1, false, 1, 2))
	f.until(func(b *metapb.Heartbeat) bool { return b.Changed > 0 })
	told := func() *metapb.Heartbeat {
		n.cover()
		for n.covered.answers.Load() < n.answered() {
			runtime.Gosched()
		}
		return n.heartbeat().GetHeartbeat()
	}
	c := n.dial(t, 1)
	wantStatus(t, do(c, writeCall(testChunk, 1, 0, 0)), wire.OK) // which opens the chunk
	told()
	for i, call := range []*wire.Call{writeCall(testChunk, 1, 0, 1), writeCall(testChunk, 1, 1, 2), {Op: wire.OpFlush, Chunk: testChunk, Epoch: testEpoch}} {
		copied := n.generation.store.Changed()
		wantStatus(t, do(c, call), wire.OK)
		if b := told(); b.Changed <= copied || b.Writes != uint64(min(i+2, 3)) {
			t.Errorf("after %v the folder was changed at %d, and a copy from before at %d; %d writes are told", call.Op, b.Changed, copied, b.Writes)
		}
	}
	for last := told().Changed; ; { // or the test does not end
		now := told().Changed
		if now == last {
			break
		}
		last = now
	}
}

// A process that was set back with its machine receives nothing from the leader any more. It must
// not make its folder newer than the leader has been notified.
func TestAProcessThatHearsNothingDoesNotMakeItsFolderNewer(t *testing.T) {
	effort.Slow(t)
	n := create(t, 1025)
	f, _, _ := n.mds.introduced()
	f.admit(&metapb.Admission{Confirms: true})
	f.until(func(b *metapb.Heartbeat) bool { return b.Changed > 0 })
	f.must(prepareCommand(testChunk, 1, false, 1, 2))
	dialed := make(chan *wire.Conn)
	go func() { dialed <- n.dial(t, 1) }()
	f.send(&metapb.ToServer{Confirmed: (<-f.other).GetQuestion().GetNumber()})
	c := <-dialed
	wantStatus(t, do(c, writeCall(testChunk, 1, 0, 0)), wire.OK) // which opens the chunk
	last := n.generation.store.Changed()
	wantStatus(t, do(c, writeCall(testChunk, 1, 0, 1)), wire.OK)
	f.until(func(b *metapb.Heartbeat) bool { return b.Changed == last })
	b := <-f.beats
	if b.Changed != last || b.Writes != 0 {
		t.Errorf("%d writes are told, of a folder changed at %d, then %d", b.Writes, last, b.Changed)
	}
	f.send(&metapb.ToServer{Confirmed: b.Question})
	f.until(func(b *metapb.Heartbeat) bool { return b.Changed > last && b.Writes == 2 })
}

// until waits for a heartbeat that fits.
func (f *fakeStream) until(good func(*metapb.Heartbeat) bool) {
	for b := range f.beats {
		if good(b) {
			return
		}
	}
}

// Otherwise the metadata servers would take this process for the copy.
func TestAProcessWithAnotherTokenIsNoOlderThanItHasSaid(t *testing.T) {
	n := create(t, 1025)
	f := n.attached()
	f.until(func(b *metapb.Heartbeat) bool { return b.Changed > 0 })
	g := &n.generation
	for range 20 {
		said := make(chan int64)
		go func() { // heartbeats while the folder changes
			var last int64
			for now := g.tell(1); now > 0; now = g.tell(1) {
				last = now
				changed := make(chan struct{})
				g.store.Touch(func(error) { close(changed) })
				<-changed
			}
			said <- last
		}()
		if err := g.renew(); err != nil {
			t.Fatal(err)
		}
		if last, is := <-said, g.store.Generation().Before; is < last {
			t.Fatalf("it has said %d, and says %d", last, is)
		}
		if err := g.admit(); err != nil {
			t.Fatal(err)
		}
	}
}

// After the machine was set back with its memory, the process goes on as if nothing had happened.
// Its first change would make the folder count as newer than the last one known.
func TestAProcessThatWasSetBackStaysOld(t *testing.T) {
	effort.Slow(t)
	n := create(t, 1025)
	f, first, _ := n.mds.introduced()
	f.admit(&metapb.Admission{})
	f.until(func(b *metapb.Heartbeat) bool { return b.Changed > first.Generation.Changed })
	f.end <- nil
	f, old, _ := n.mds.introduced()
	f.send(&metapb.ToServer{Message: &metapb.ToServer_Admission{Admission: &metapb.Admission{Last: true, Refused: "it is an old copy", Duplicate: true}}})
	f, again, _ := n.mds.introduced()
	f.end <- nil
	if again.Generation.Changed >= first.Generation.Changed {
		t.Errorf("it was let in as of %d, refused as of %d, and says %d", first.Generation.Changed, old.Generation.Changed, again.Generation.Changed)
	}
	wantStatus(t, do(n.dial(t, 1), readCall(testChunk, 1, 0)), wire.NotAdmitted)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	n.open(t)
	f, next, _ := n.mds.introduced()
	f.end <- nil
	if next.Generation.Changed != again.Generation.Changed {
		t.Errorf("the next start says %d", next.Generation.Changed)
	}
}

// When a client begins to use the server, the server asks the leader whether it is current.
func TestTheServerAsksWhetherItIsCurrent(t *testing.T) {
	n := create(t, 1025)
	f, _, _ := n.mds.introduced()
	f.admit(&metapb.Admission{Confirms: true})
	first := <-f.beats
	if first.Question == 0 || first.Beats != 1 {
		t.Errorf("the first heartbeat is %v", first)
	}
	refused := do(n.dial(t, 1), readCall(testChunk, 1, 0)) // the leader does not answer
	wantStatus(t, refused, wire.NotAdmitted)
	q := (<-f.other).GetQuestion()
	if q.GetNumber() <= first.Question {
		t.Fatalf("after question %d comes %v", first.Question, q)
	}
	f.send(&metapb.ToServer{Confirmed: q.Number})
	c := n.dial(t, 2)
	f.send(&metapb.ToServer{Confirmed: (<-f.other).GetQuestion().GetNumber()})
	for do(c, readCall(testChunk, 1, 0)).Status == wire.NotAdmitted { // until the answer has come
	}
	wantStatus(t, do(c, readCall(testChunk, 1, 0)), wire.NoChunk)
	f.end <- nil
	_, again, _ := n.mds.introduced()
	if again.Generation.Beats < first.Beats {
		t.Errorf("it says that it has sent %d heartbeats", again.Generation.Beats)
	}
}
