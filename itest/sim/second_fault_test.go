package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// The second-fault mode starts a recovery, and injects a further fault at one of its steps: when a
// chunk server receives a command, or sends its result. provable_test.go then checks that the
// cluster serves whatever the remaining disks can prove.

const (
	// stepStride is how many seeds share the steps of a recovery in one layout.
	stepStride = 4
	// idleRecovery is how long a recovery may do nothing before it counts as stuck, as in a full
	// cluster. It exceeds the offline timeout.
	idleRecovery = 35 * time.Second
	// afterTheEnd is a step that no recovery reaches.
	afterTheEnd = 1000
)

// layout is the situation in which a recovery runs.
type layout struct {
	norm, least uint32
	full        bool
}

var layouts = []layout{{3, 2, false}, {2, 1, false}, {3, 2, true}, {2, 1, true}}

// Sixteen consecutive seeds reach every step of every recovery in every layout.
func TestASecondFaultLosesNothingThatADiskStillHolds(t *testing.T) {
	for _, seed := range seeds(t, 1) {
		for i, r := range recoveries {
			t.Run(fmt.Sprint(r.name, "/", seed), func(t *testing.T) {
				n := int(seed) + i
				first := 1 + n/len(layouts)%stepStride
				playWithoutFindings(t, seed, r.sweep(layouts[n%len(layouts)], first, stepStride, secondFaults...))
			})
		}
	}
}

func TestAPowerCutNeedsNoRebuild(t *testing.T) {
	for i, l := range layouts {
		for _, packs := range []bool{false, true} {
			t.Run(fmt.Sprintf("%+v, packed %v", l, packs), func(t *testing.T) {
				r := recoveryKind{name: "power cut", begin: restartingInPlace, prepare: func(t *trial) {
					if packs {
						t.packWhileOpen()
					}
					crashing(true, 0)(t)
				}}
				playWithoutFindings(t, uint64(i+1), r.sweep(l, afterTheEnd, 1, diskDies))
			})
		}
	}
}

// restartingInPlace is restarting, and requires that the members stay.
func restartingInPlace(t *trial) func() bool {
	members := t.holders()
	ended := restarting(t)
	return func() bool {
		if !slices.Equal(t.holders(), members) {
			t.need(errors.New("a member was dropped"))
		}
		return ended()
	}
}

// packWhileOpen packs the chunk, and keeps later writes above the pack.
func (t *trial) packWhileOpen() {
	t.configure(map[string]string{"mds.pack.repack_percent": "1000"})
	t.encode("3+2")
	t.within(sweepPatience, "the chunk is packed", t.isPacked)
}

// trial is one recovery of a new volume, with one second fault.
type trial struct {
	*crashSweep
	layout
	name string

	stopWriter func()
	writerHost string
	snapshots  []frozenValues
	dead       *chunkServer // down until the data was checked
}

// sweep returns a script that repeats the recovery for every stride-th step, and once more with the
// fault after its end.
func (r recoveryKind) sweep(l layout, first, stride int, faults ...secondFault) func(*stage) {
	return func(s *stage) {
		s.stopScrubs()
		packStage{stage: s}.configure(packEverything)
		for _, c := range s.servers {
			c.disk.Forgets(false)
			c.disk.AtomicPages(true)
		}
		client, meta, stop := s.startStoreClient(50, func(m metapb.MetaClient) metapb.MetaClient { return m })
		defer stop()
		random := newStream(s.options.Seed, r.name)
		for step, reached := first, true; reached && !s.hasFound(); step += stride {
			fault := faults[random.IntN(len(faults))]
			v := plainVolume{packStage{stage: s}, client, meta}
			t := &trial{crashSweep: &crashSweep{plainVolume: v, random: random, written: 1}, layout: l}
			t.name = fmt.Sprintf("%s, %+v, %s at step %d", r.name, l, fault.name, step)
			s.trace.logf("script", "%s", t.name)
			reached = t.run(r, step, fault)
		}
	}
}

// run reports whether the recovery has reached the step.
func (t *trial) run(r recoveryKind, step int, fault secondFault) (reached bool) {
	t.create(100 + step)
	defer t.stopWriter()
	r.prepare(t)
	steps := t.armFault(step, fault)
	ended := r.begin(t)
	for !steps.struck() && !ended() && steps.idle() < idleRecovery {
		time.Sleep(10 * time.Millisecond)
	}
	reached = steps.struck()
	steps.strike(t.servers[0])
	t.onStep.Store(nil)
	steps.finish()
	t.restart(t.servers...)
	t.checkProvable(!reached)
	t.dead = nil
	t.restart(t.servers...)
	if t.full && r.needsSpace {
		t.heal()
	}
	t.within(sweepPatience, t.name+": the chunk has all its replicas", t.isWhole)
	t.checkAll()
	t.remove()
	return reached
}

// create fills a new volume, and leaves it open.
func (t *trial) create(clientNumber int) {
	ctx := context.Background()
	f, err := t.meta.Create(ctx, &metapb.CreateRequest{Path: fmt.Sprint("/trial", clientNumber), Size: chunkSize, Attributes: attributes(t.norm, t.least)})
	t.need(err)
	t.v = &volume{path: f.Path, file: f.Id}
	var writer *blockstore.Client
	writer, _, t.stopWriter = t.startStoreClient(clientNumber, func(m metapb.MetaClient) metapb.MetaClient { return m })
	t.writerHost = fmt.Sprint("client", clientNumber)
	t.dev, err = writer.Open(ctx, f.Path, blockstore.OpenOptions{})
	t.need(err)
	t.do(blocktest.Write(0, filled()))
	t.do(&block.Request{Op: block.Flush})
	for b := range t.values {
		t.values[b] = []uint64{1}
	}
	for range 4 {
		t.hot = append(t.hot, t.random.Int64N(sweptBlocks))
	}
	t.bypass.Store(new(t.chance(2)))
}

func (t *trial) remove() {
	t.heal()
	t.need(t.ask(func(ctx context.Context, admin metapb.MetaClient) error {
		_, err := admin.Remove(ctx, &metapb.RemoveRequest{Path: t.v.path})
		return err
	}))
	t.until("the volume's files are gone", func() bool {
		return !slices.ContainsFunc(t.servers, func(c *chunkServer) bool { return len(c.filesOf(t.key())) > 0 })
	})
	time.Sleep(2 * time.Second) // the leader learns of the free space
}

func (t *trial) restart(servers ...*chunkServer) {
	for _, c := range servers {
		if c != t.dead && c.server == nil {
			t.need(c.back())
		}
	}
}

// soundHolders returns the members that run and can serve.
func (t *trial) soundHolders() []*chunkServer {
	return slices.DeleteFunc(t.holders(), func(c *chunkServer) bool { return c.store == nil || !c.hasSound(t.key()) })
}

func (t *trial) isWhole() bool {
	n := len(t.soundHolders())
	return n >= int(t.norm) && n == len(t.holders())
}

// cutOff ends servers at one instant. crashAll must follow.
func (t *trial) cutOff(power bool, servers ...*chunkServer) {
	for _, c := range servers {
		if c.server != nil {
			t.net.kill(c.name, power)
			c.disk.Kill()
		}
	}
}

func (t *trial) crashAll(power bool, servers ...*chunkServer) {
	t.cutOff(power, servers...)
	var all sync.WaitGroup
	for _, c := range servers {
		if c.server != nil {
			all.Go(func() { t.kill(c, power) })
		}
	}
	all.Wait()
}

// secondFault is a fault in two parts. strike takes effect at once, and returns the rest, which the
// script carries out. acting is the server that takes the step.
type secondFault struct {
	name   string
	strike func(t *trial, acting *chunkServer, random *rand.Rand) (rest func())
}

var diskDies = secondFault{"a disk dies", func(t *trial, _ *chunkServer, random *rand.Rand) func() {
	victims := t.soundHolders() // the chunk needs these most
	if len(victims) == 0 {
		victims = t.holders()
	}
	t.dead = victims[random.IntN(len(victims))]
	t.cutOff(true, t.dead)
	return func() { t.crashAll(true, t.dead) }
}}

var secondFaults = []secondFault{diskDies, diskDies, diskDies,
	{"the power fails", func(t *trial, _ *chunkServer, _ *rand.Rand) func() {
		t.cutOff(true, t.servers...)
		return func() { t.crashAll(true, t.servers...) }
	}},
	{"a server crashes", func(t *trial, acting *chunkServer, _ *rand.Rand) func() {
		t.cutOff(false, acting)
		return func() { t.crashAll(false, acting) }
	}},
	{"the leader dies", func(t *trial, _ *chunkServer, _ *rand.Rand) func() {
		i := slices.IndexFunc(t.mds, func(m *mds) bool { return m.name == t.leaderName() })
		t.net.kill(t.mds[i].name, false)
		return func() {
			t.mds[i].stop()
			time.Sleep(voting)
			t.need(t.mds[i].start())
		}
	}},
}

// stepCounter counts the steps of a recovery until its second fault.
type stepCounter struct {
	left   atomic.Int64
	last   atomic.Pointer[time.Time]
	rest   atomic.Pointer[func()]
	strike func(acting *chunkServer)
}

func (t *trial) armFault(step int, fault secondFault) *stepCounter {
	c, random := &stepCounter{}, rand.New(rand.NewPCG(t.random.Uint64(), 1))
	c.left.Store(int64(step))
	c.last.Store(new(time.Now()))
	var once sync.Once
	c.strike = func(acting *chunkServer) {
		once.Do(func() {
			t.trace.logf("script", "%s", fault.name)
			c.rest.Store(new(fault.strike(t, acting, random)))
		})
	}
	t.onStep.Store(new(func(acting *chunkServer) {
		c.last.Store(new(time.Now()))
		if c.left.Add(-1) == 0 {
			c.strike(acting)
		}
	}))
	return c
}

func (c *stepCounter) struck() bool        { return c.rest.Load() != nil }
func (c *stepCounter) idle() time.Duration { return time.Since(*c.last.Load()) }
func (c *stepCounter) finish()             { (*c.rest.Load())() }

// recoveryKind is a first fault, or a conversion, and the work that follows it.
type recoveryKind struct {
	name       string
	prepare    func(*trial)
	begin      func(*trial) (ended func() bool)
	needsSpace bool // a rebuild may need new blocks, so a full cluster may stay degraded
}

var (
	afterPowerCut = recoveryKind{name: "power cut", prepare: crashing(true, 0), begin: restarting, needsSpace: true}
	afterOutage   = recoveryKind{name: "rebuild", prepare: closing, begin: rebuilding}
	afterRot      = recoveryKind{name: "repair", prepare: closing, begin: repairing, needsSpace: true}

	recoveries = []recoveryKind{
		afterPowerCut,
		{name: "crash", prepare: crashing(false, 0), begin: restarting, needsSpace: true},
		{name: "power cut of all but one", prepare: crashing(true, 1), begin: restarting, needsSpace: true},
		afterOutage,
		afterRot,
		{name: "merge", prepare: closing, begin: merging},
		{name: "packing", prepare: closing, begin: packing, needsSpace: true},
		{name: "unpacking", prepare: packed, begin: unpacking, needsSpace: true},
	}
)

// writeLayers leaves flushed writes below and above a snapshot.
func (t *trial) writeLayers() {
	t.writeHot(2, true)
	t.freeze()
	t.writeHot(2, true)
}

// crashing ends the writer and all members but some, while writes are unflushed.
func crashing(power bool, spared int) func(*trial) {
	return func(t *trial) {
		t.writeLayers()
		t.writeHot(4, false)
		t.net.kill(t.writerHost, true)
		t.fillDisks()
		t.crashAll(power, t.holders()[spared:]...)
	}
}

func restarting(t *trial) func() bool {
	t.restart(t.servers...)
	return t.isWhole
}

// fillDisks leaves no free space in a full layout.
func (t *trial) fillDisks() {
	if t.full {
		t.limitToReserve(t.servers)
	}
}

func closing(t *trial) {
	t.writeLayers()
	t.need(t.dev.Close())
	t.fillDisks()
	time.Sleep(2 * time.Second) // the leader learns of it
}

// rebuilding keeps a member down until the second fault.
func rebuilding(t *trial) func() bool {
	t.crashAll(true, t.holders()[0])
	return t.isWhole
}

// repairing has a scrub find a corrupt block.
func repairing(t *trial) func() bool {
	c := t.holders()[0]
	b := int64(slices.IndexFunc(t.values[:], func(v []uint64) bool { return v[0] == 1 }))
	if !t.rotChunk(c, b, func(k fsm.ChunkKey) bool { return k == t.key() }) {
		t.need(errors.New("the replica has no file"))
	}
	_, err := c.store.Verify(chunkID(t.key()), func(int) error { return nil }, nil)
	t.need(err)
	return t.isWhole
}

func merging(t *trial) func() bool {
	t.removeSnapshot(t.snapshots[0].volumeSnapshot)
	t.snapshots = nil
	return func() bool { return t.unmerged() == "" }
}

// packing is repeated for ever in a full cluster, so the first attempt counts as all of it.
func packing(t *trial) func() bool {
	t.encode("3+2")
	began := time.Now()
	return func() bool { return t.isPacked() || t.full && time.Since(began) > 3*time.Second }
}

// isPacked counts three replicas in any layout, because two parity shards require as many.
func (t *trial) isPacked() bool { return t.packUsers() == 3 }

func packed(t *trial) {
	t.writeLayers()
	t.need(t.dev.Close())
	t.encode("3+2")
	t.within(sweepPatience, "the chunk is packed", t.isPacked)
	t.fillDisks()
}

func unpacking(t *trial) func() bool {
	t.encode("none")
	return func() bool { return t.packUsers() == 0 }
}
