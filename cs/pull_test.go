package cs

import (
	"bytes"
	"context"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/cs/wire"
	"pstorage/meta/metapb"
)

// pair is a source and a target of rebuilds, both admitted.
type pair struct {
	from, to   *node
	fromF, toF *fakeStream
	fromC, toC *wire.Conn
}

func newPair(t *testing.T) *pair {
	p := &pair{from: startNode(t, 1025), to: startNode(t, 1026)}
	p.fromF, p.toF = p.from.attached(), p.to.attached()
	p.fromC, p.toC = p.from.dial(t, 1), p.to.dial(t, 1)
	return p
}

// same compares the top layers of both, and verifies the data.
func (p *pair) same(t *testing.T, version uint64) {
	t.Helper()
	for block := range uint32(testBlocks) {
		a, b := do(p.fromC, readCall(testChunk, version, block)), do(p.toC, readCall(testChunk, version, block))
		wantStatus(t, a, wire.OK)
		wantStatus(t, b, wire.OK)
		if a.Codes[0] != b.Codes[0] || !bytes.Equal(a.Dst, b.Dst) {
			t.Fatalf("block %d differs: codes %d, %d", block, a.Codes[0], b.Codes[0])
		}
	}
}

func promoteCommand(id chunk.ID, version uint64) *metapb.Command {
	return &metapb.Command{Command: &metapb.Command_Promote{Promote: &metapb.Promote{Chunks: []*metapb.ChunkAt{at(id, version)}}}}
}

func TestAPullMakesAReplicaEqual(t *testing.T) {
	p := newPair(t)
	p.fromF.must(prepareCommand(testChunk, 1, false, 1, 2))
	for i := range uint32(300) {
		wantStatus(t, do(p.fromC, writeCall(testChunk, 1, i, byte(i))), wire.OK)
	}
	zero := &wire.Call{Op: wire.OpZero, Chunk: testChunk, Layer: 2, Epoch: testEpoch, Version: 1, Offset: 10 * 4096, Length: 20 * 4096}
	wantStatus(t, do(p.fromC, zero), wire.OK)
	p.toF.must(prepareCommand(testChunk, 2, true, 1, 2))
	p.fromF.must(bumpCommand(at(testChunk, 2)))
	r := p.toF.must(pullCommand(testChunk, 2, p.from, 1, 2))
	if r.MovedBytes != 280*4096 {
		t.Errorf("moved %d bytes", r.MovedBytes)
	}
	p.toF.must(promoteCommand(testChunk, 2))
	if s := p.to.state(t, testChunk).State; s != store.InSync {
		t.Errorf("state %v", s)
	}
	p.same(t, 2)
}

func TestAPullMovesOnlyWhatDiffers(t *testing.T) {
	p := newPair(t)
	for _, f := range []*fakeStream{p.fromF, p.toF} {
		f.must(prepareCommand(testChunk, 1, false, 1, 2))
	}
	for i := range uint32(200) {
		wantStatus(t, do(p.fromC, writeCall(testChunk, 1, i, byte(i))), wire.OK)
		if i%50 != 0 {
			wantStatus(t, do(p.toC, writeCall(testChunk, 1, i, byte(i))), wire.OK)
		}
	}
	wantStatus(t, do(p.toC, writeCall(testChunk, 1, 300, 1)), wire.OK) // absent in the source
	p.to.engine.Damage(testChunk, 2, 101, store.Sound)                 // same sum, other data
	p.toF.must(prepareCommand(testChunk, 2, true, 1, 2))
	p.fromF.must(bumpCommand(at(testChunk, 2)))
	if r := p.toF.must(pullCommand(testChunk, 2, p.from, 1, 2)); r.MovedBytes != 5*4096 {
		t.Errorf("moved %d bytes", r.MovedBytes)
	}
	p.same(t, 2)
}

func TestWritesDuringAPullAreNotOverwritten(t *testing.T) {
	p := newPair(t)
	p.fromF.must(prepareCommand(testChunk, 1, false, 1, 2))
	for i := range uint32(testBlocks) {
		wantStatus(t, do(p.fromC, writeCall(testChunk, 1, i, 1)), wire.OK)
	}
	p.toF.must(prepareCommand(testChunk, 2, true, 1, 2))
	p.fromF.must(bumpCommand(at(testChunk, 2)))
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := range uint32(2000) {
			block := i * 7 % testBlocks
			for _, c := range []*wire.Conn{p.fromC, p.toC} {
				if call := do(c, writeCall(testChunk, 2, block, byte(i))); call.Err != nil || call.Status != wire.OK {
					t.Errorf("%v %v", call.Status, call.Err)
				}
			}
		}
	})
	p.toF.must(pullCommand(testChunk, 2, p.from, 1, 2))
	wg.Wait()
	p.same(t, 2)
}

func TestAPullIsCancelled(t *testing.T) {
	p := newPair(t)
	p.fromF.must(prepareCommand(testChunk, 1, false, 1, 2))
	p.toF.must(prepareCommand(testChunk, 1, true, 1, 2))
	asked, open := make(chan struct{}, 100), make(chan struct{})
	p.from.engine.SetSlow(func(string) { asked <- struct{}{}; <-open })
	defer close(open)
	pull := p.toF.command(pullCommand(testChunk, 1, p.from, 1, 2))
	<-asked
	cancel := p.toF.command(&metapb.Command{Command: &metapb.Command_Cancel{Cancel: &metapb.CancelPull{Chunk: at(testChunk, 1)}}})
	if r := <-p.toF.result; r.Id != pull || !strings.Contains(r.Error, errCancelled.Error()) {
		t.Errorf("%v", r)
	}
	if r := <-p.toF.result; r.Id != cancel || r.Error != "" {
		t.Errorf("%v", r)
	}
	if s := p.to.state(t, testChunk).State; s != store.Syncing {
		t.Errorf("state %v", s)
	}
}

// Dropping a replica while the disk is busy with it holds up no other command: commands that
// prepare new replicas would wait.
func TestADroppedRebuildIsNotWaitedForUntilItIsSynced(t *testing.T) {
	p := newPair(t)
	p.fromF.must(prepareCommand(testChunk, 1, false, 1, 2))
	p.toF.must(prepareCommand(testChunk, 1, true, 1, 2))
	syncing, open := make(chan struct{}, 1), make(chan struct{})
	p.to.engine.SetSlow(func(method string) {
		if method == "SyncReplica" {
			syncing <- struct{}{}
			<-open
		}
	})
	defer close(open)
	pull := p.toF.command(pullCommand(testChunk, 1, p.from, 1, 2))
	<-syncing
	demote := p.toF.command(&metapb.Command{Command: &metapb.Command_Demote{Demote: &metapb.Demote{Chunks: []*metapb.ChunkAt{at(testChunk, 2)}}}})
	if r := <-p.toF.result; r.Id != pull || !strings.Contains(r.Error, errCancelled.Error()) {
		t.Errorf("%v", r)
	}
	if r := <-p.toF.result; r.Id != demote || r.Error != "" {
		t.Errorf("%v", r)
	}
	p.toF.must(prepareCommand(chunk.ID{File: testChunk.File, Index: testChunk.Index + 1}, 1, false, 1))
}

func TestAFailedPullSaysWhy(t *testing.T) {
	p := newPair(t)
	p.toF.must(prepareCommand(testChunk, 2, true, 1, 2))
	if r := p.toF.do(pullCommand(testChunk, 2, p.from, 1, 2)); !strings.Contains(r.Error, wire.NoChunk.String()) {
		t.Errorf("no chunk at the source: %v", r)
	}
	p.fromF.must(prepareCommand(testChunk, 1, false, 1, 2))
	if r := p.toF.do(pullCommand(testChunk, 2, p.from, 1, 2)); !strings.Contains(r.Error, wire.StaleVersion.String()) {
		t.Errorf("older version at the source: %v", r)
	}
	wantStatus(t, do(p.fromC, writeCall(testChunk, 1, 7, 1)), wire.OK)
	p.fromF.must(bumpCommand(at(testChunk, 2)))
	p.from.engine.Damage(testChunk, 2, 7, store.Sound)
	if r := p.toF.do(pullCommand(testChunk, 2, p.from, 1, 2)); !strings.Contains(r.Error, "block 7 of the source") || !r.SourceCorrupt {
		t.Errorf("damage at the source: %v", r)
	}
	if err := p.from.Close(); err != nil {
		t.Fatal(err)
	}
	if r := p.toF.do(pullCommand(testChunk, 2, p.from, 1, 2)); r.Error == "" {
		t.Error("nobody at the source's address, and no error")
	}
}

func TestDetachingEndsPulls(t *testing.T) {
	p := newPair(t)
	p.fromF.must(prepareCommand(testChunk, 1, false, 1, 2))
	p.toF.must(prepareCommand(testChunk, 1, true, 1, 2))
	asked, open := make(chan struct{}, 100), make(chan struct{})
	p.from.engine.SetSlow(func(string) { asked <- struct{}{}; <-open })
	p.toF.command(pullCommand(testChunk, 1, p.from, 1, 2))
	<-asked
	p.toF.end <- nil
	f, _, _ := p.to.mds.introduced()
	close(open)
	// Still syncing: in the middle of a run, the admission alone does not make it a member.
	f.admit(&metapb.Admission{Members: []*metapb.ChunkAt{at(testChunk, 1)}})
	<-f.beats
	if s := p.to.state(t, testChunk).State; s != store.Syncing {
		t.Errorf("state %v", s)
	}
	f.must(pullCommand(testChunk, 1, p.from, 1, 2))
	f.end <- nil
	// Pulled completely, and a member: the Promote got lost.
	p.to.attached()
	if s := p.to.state(t, testChunk).State; s != store.InSync {
		t.Errorf("state %v", s)
	}
}

func TestALostPromoteIsMadeUpForWhenOthersHaveLeftSince(t *testing.T) {
	p := newPair(t)
	p.fromF.must(prepareCommand(testChunk, 1, false, 1, 2))
	p.toF.must(prepareCommand(testChunk, 1, true, 1, 2))
	p.toF.must(pullCommand(testChunk, 1, p.from, 1, 2))
	p.toF.end <- nil
	f, _, _ := p.to.mds.introduced()
	f.admit(&metapb.Admission{Members: []*metapb.ChunkAt{at(testChunk, 3)}})
	<-f.beats
	if s := p.to.state(t, testChunk).State; s != store.InSync {
		t.Errorf("state %v", s)
	}
}

// After the metadata servers have read the inventory, the holder has another replica dropped, and
// bumps this one.
func TestALostPromoteIsMadeUpForWhenTheHolderHasBumpedTheReplicaSince(t *testing.T) {
	p := newPair(t)
	p.fromF.must(prepareCommand(testChunk, 1, false, 1, 2))
	p.toF.must(prepareCommand(testChunk, 1, true, 1, 2))
	p.toF.must(pullCommand(testChunk, 1, p.from, 1, 2))
	p.toF.end <- nil
	f, _, _ := p.to.mds.introduced()
	bump := &wire.Call{Op: wire.OpBump, Chunk: chunk.ID{File: testChunk.File}, Epoch: testEpoch,
		Body: wire.AppendChunkVersions(nil, []storeapi.ChunkVersion{{Index: testChunk.Index, Version: 2}})}
	wantStatus(t, do(p.toC, bump), wire.OK)
	f.admit(&metapb.Admission{Members: []*metapb.ChunkAt{at(testChunk, 1)}})
	<-f.beats
	if s := p.to.state(t, testChunk); s.State != store.InSync || s.Version != 2 {
		t.Errorf("state %v, version %d", s.State, s.Version)
	}
}

func TestASourceThatDoesNotAnswerEndsOnlyItsPull(t *testing.T) {
	p := newPair(t)
	l, err := net.Listen("tcp", "127.0.0.1:0") // accepts no session
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			nc.Close()
		}
	}()
	defer l.Close()
	p.fromF.must(prepareCommand(testChunk, 1, false, 1, 2))
	p.toF.must(prepareCommand(testChunk, 1, true, 1, 2))
	bad := pullCommand(testChunk, 1, p.from, 1, 2)
	bad.GetPull().SourceAddress = l.Addr().String()
	if r := p.toF.do(bad); r.Error == "" {
		t.Error("worked")
	}
	p.toF.must(pullCommand(testChunk, 1, p.from, 1, 2))
}

func TestClearingTakesBlocksThatDoNotVerifyFromOthers(t *testing.T) {
	p := newPair(t)
	for i, f := range []*fakeStream{p.fromF, p.toF} {
		f.must(prepareCommand(testChunk, 1, false, 1, 2))
		c := []*wire.Conn{p.fromC, p.toC}[i]
		wantStatus(t, do(c, writeCall(testChunk, 1, 3, 9)), wire.OK)
		wantStatus(t, do(c, writeCall(testChunk, 1, 4, 9)), wire.OK)
	}
	p.to.engine.Damage(testChunk, 2, 3, store.ProcessDied)
	p.from.engine.Damage(testChunk, 2, 4, store.ProcessDied) // another block, and unverified too
	wantStatus(t, do(p.toC, readCall(testChunk, 1, 3)), wire.Unverified)
	order := &metapb.Command{Command: &metapb.Command_ClearUnverified{ClearUnverified: &metapb.ClearUnverified{Chunk: at(testChunk, 2),
		Others: []string{"127.0.0.1:1", p.from.Addr()}}}}
	p.toF.must(order)
	for block := range uint32(5) {
		wantStatus(t, do(p.toC, readCall(testChunk, 2, block)), wire.OK)
	}
}

// R6other: the chunk's version may have been bumped between the admissions of the two replicas.
func TestClearingTakesBlocksFromOthersWhateverTheyHaveHeardOfTheVersion(t *testing.T) {
	for _, x := range []struct{ here, there uint64 }{{1, 2}, {2, 1}, {1, 1}, {3, 3}} {
		p := newPair(t)
		for i, f := range []*fakeStream{p.fromF, p.toF} {
			f.must(prepareCommand(testChunk, 1, false, 1, 2))
			wantStatus(t, do([]*wire.Conn{p.fromC, p.toC}[i], writeCall(testChunk, 1, 3, 9)), wire.OK)
		}
		p.to.engine.Damage(testChunk, 2, 3, store.MachineDied)
		p.toF.must(bumpCommand(at(testChunk, x.here)))
		p.fromF.must(bumpCommand(at(testChunk, x.there)))
		p.toF.must(&metapb.Command{Command: &metapb.Command_ClearUnverified{ClearUnverified: &metapb.ClearUnverified{Chunk: at(testChunk, 3),
			Others: []string{p.from.Addr()}}}})
		c := do(p.toC, readCall(testChunk, 3, 3))
		wantStatus(t, c, wire.OK)
		if !bytes.Equal(c.Dst, writeCall(testChunk, 1, 3, 9).Data) {
			t.Errorf("versions %d here, %d there: a damaged block is believed although another has it", x.here, x.there)
		}
	}
}

// R6other: a replica whose disk cannot read one block may still have the only good copy of another.
func TestABlockIsTakenFromAReplicaThatCannotReadAnother(t *testing.T) {
	m := disktest.NewMem(1)
	from := &node{mds: newFakeMDS(t), dir: testDir(t, 1025)}
	if err := store.Create(m, filepath.Join(from.dir, storeName)); err != nil {
		t.Fatal(err)
	}
	var err error
	if from.Server, err = Start(t.Context(), Config{Dir: from.dir, Address: "127.0.0.1:0", Meta: from.mds.client, Disk: m}); err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	from.attached().must(prepareCommand(testChunk, 1, false, 1, 2))
	c := from.dial(t, 1)
	for _, block := range []uint32{3, 4} {
		wantStatus(t, do(c, writeCall(testChunk, 1, block, 9)), wire.OK)
	}
	o := &others{s: startNode(t, 1026).Server, ctx: t.Context(), id: testChunk, version: 1, addrs: []string{from.Addr()}}
	defer o.release()
	m.Fails(func(s disktest.Step) error {
		if s.Op == disktest.OpRead {
			return disk.ErrIO
		}
		return nil
	})
	if got := o.block(2, 3); got.Found() {
		t.Errorf("%d bytes of a block that cannot be read", len(got.Data))
	}
	m.Fails(nil)
	if got := o.block(2, 4); !bytes.Equal(got.Data, writeCall(testChunk, 1, 4, 9).Data) {
		t.Error("the other block is not taken")
	}
}

// R6other: a damaged block here is not kept while a replica that may have a good copy does not
// answer.
func TestClearingWaitsForThoseThatMayHaveABlock(t *testing.T) {
	p := newPair(t)
	p.toF.must(prepareCommand(testChunk, 1, false, 1, 2))
	wantStatus(t, do(p.toC, writeCall(testChunk, 1, 3, 9)), wire.OK)
	p.to.engine.Damage(testChunk, 2, 3, store.ProcessDied)
	order := &metapb.Command{Command: &metapb.Command_ClearUnverified{ClearUnverified: &metapb.ClearUnverified{Chunk: at(testChunk, 2),
		Others: []string{"127.0.0.1:1"}}}}
	if r := p.toF.do(order); r.Error == "" || !r.SourceFailed {
		t.Errorf("%v, want that another does not answer", r)
	}
	wantStatus(t, do(p.toC, readCall(testChunk, 1, 3)), wire.Unverified)
	order.GetClearUnverified().Others = []string{p.from.Addr()} // which has no such chunk
	p.toF.must(order)
	wantStatus(t, do(p.toC, readCall(testChunk, 2, 3)), wire.OK)
}

func TestPullsAreLimitedInNumberAndSpeed(t *testing.T) {
	l := limiter{}
	if err := l.wait(context.Background(), 1<<40); err != nil || l.bucket != nil {
		t.Errorf("no limit: %v, %v", err, l.bucket)
	}
	l.rate = 1 << 20
	if err := l.wait(context.Background(), 1<<20); err != nil {
		t.Error(err)
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(errCancelled)
	if err := l.wait(ctx, 1); err != errCancelled { // a second is due
		t.Errorf("%v", err)
	}

	p := newPulls(2)
	began, open := make(chan struct{}, 5), make(chan struct{})
	for i := range uint32(5) {
		err := p.start(context.Background(), chunk.ID{File: 1, Index: i}, 1, func(ctx context.Context) {
			free, err := p.slots.take(ctx)
			if err != nil {
				t.Error(err)
				return
			}
			defer free()
			began <- struct{}{}
			<-open
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	<-began
	<-began
	if len(p.slots) != 2 || len(began) != 0 {
		t.Errorf("%d run, %d more began", len(p.slots), len(began))
	}
	close(open)
	p.wg.Wait()
	if len(began) != 3 || len(p.running) != 0 {
		t.Errorf("%d more began, %d still there", len(began), len(p.running))
	}
}

// lack creates chunks of which the target has no data yet.
func (p *pair) lack(t *testing.T, chunks int) {
	for i := range uint32(chunks) {
		id := chunk.ID{File: testChunk.File, Index: i}
		p.fromF.must(prepareCommand(id, 1, false, 1, 2))
		wantStatus(t, do(p.fromC, writeCall(id, 1, 3, 7)), wire.OK)
		p.toF.must(prepareCommand(id, 1, true, 1, 2))
	}
}

func TestARebuildThatSomebodyWaitsForGoesPastAllOthers(t *testing.T) {
	const rebuilds = 2 * DefaultPullStreams
	p := newPair(t)
	syncing, open := make(chan struct{}, rebuilds), make(chan struct{})
	var others atomic.Bool
	others.Store(true)
	p.to.engine.SetSlow(func(method string) {
		if method == "SyncReplica" && others.Load() {
			syncing <- struct{}{}
			<-open
		}
	})
	p.lack(t, rebuilds+1)
	for i := range uint32(rebuilds) {
		p.toF.command(pullCommand(chunk.ID{File: testChunk.File, Index: i}, 1, p.from, 1, 2))
	}
	for range cap(p.to.pulls.syncs) {
		<-syncing
	}
	others.Store(false)
	c := pullCommand(chunk.ID{File: testChunk.File, Index: rebuilds}, 1, p.from, 1, 2)
	c.GetPull().Urgent = true
	p.toF.must(c)
	close(open)
	for range rebuilds {
		if r := <-p.toF.result; r.Error != "" {
			t.Error(r)
		}
	}
}

// Otherwise all rebuilds would first pull and then sync, and the disk would be idle half of the
// time.
func TestRebuildsPullWhileOthersSync(t *testing.T) {
	const rebuilds, syncs = 2 * DefaultPullStreams, DefaultPullStreams / 2
	p := newPair(t)
	pulled, syncing, open := make(chan struct{}, rebuilds), make(chan struct{}, rebuilds), make(chan struct{})
	p.to.engine.SetSlow(func(method string) {
		switch method {
		case "Pull":
			pulled <- struct{}{}
		case "SyncReplica":
			syncing <- struct{}{}
			<-open
		}
	})
	p.lack(t, rebuilds)
	for i := range uint32(rebuilds) {
		p.toF.command(pullCommand(chunk.ID{File: testChunk.File, Index: i}, 1, p.from, 1, 2))
	}
	for range syncs {
		<-syncing
	}
	for range syncs + DefaultPullStreams {
		<-pulled
	}
	if s := p.to.pulls; len(s.slots) != DefaultPullStreams || len(s.syncs) != syncs || len(pulled) > 0 || len(syncing) > 0 {
		t.Errorf("%d pull, %d sync, %d and %d more have begun", len(s.slots), len(s.syncs), len(pulled), len(syncing))
	}
	close(open)
	for range rebuilds {
		if r := <-p.toF.result; r.Error != "" {
			t.Error(r)
		}
	}
}
