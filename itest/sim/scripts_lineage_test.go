package sim

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/blockstore/blocktest"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// mix has the relative frequency of each operation.
type mix struct{ write, snapshot, rollBack, round, clone, create, grow, deleteSnapshot, remove, check int }

// mixes follow each other, so that chains grow long and are then taken apart in any order.
var mixes = []mix{
	{write: 6, snapshot: 4, rollBack: 3, clone: 2, create: 1, grow: 1, deleteSnapshot: 3, remove: 2, check: 3},
	{write: 3, snapshot: 2, rollBack: 1, round: 4, check: 2},
	{write: 3, snapshot: 2, rollBack: 2, round: 3, clone: 1, deleteSnapshot: 8, remove: 1, check: 3},
	{write: 3, snapshot: 6, clone: 6, check: 1},
	{write: 3, snapshot: 3, rollBack: 2, clone: 2, grow: 1, deleteSnapshot: 5, remove: 6, check: 3},
}

// newest returns the last item, or sometimes any.
func newest[T any](l *lineage, items []T) T {
	if l.random.IntN(25) == 0 {
		return anyOf(l, items)
	}
	return items[len(items)-1]
}

func anyOf[T any](l *lineage, items []T) T { return items[l.random.IntN(len(items))] }

// step runs one random operation, and returns its name.
func (l *lineage) step(m mix) string {
	if len(l.members) == 0 {
		l.write(l.create())
		return "create"
	}
	volume, attached := newest(l, l.members), slices.DeleteFunc(slices.Clone(l.ancestors), func(a *ancestor) bool { return a.volume == nil })
	operations := []struct {
		name  string
		share int
		do    func()
	}{
		{"write", m.write, func() { l.write(volume) }},
		{"snapshot", m.snapshot, func() { l.snapshot(volume) }},
		{"roll back", m.rollBack * min(len(attached), 1), func() { a := newest(l, attached); l.rollBack(a); l.check(a.volume) }},
		{"round", m.round, func() { l.round(volume) }},
		{"clone", m.clone * min(len(l.ancestors), 1), func() { l.check(l.branch(newest(l, l.ancestors))) }},
		{"create", m.create, func() { l.write(l.create()) }},
		{"grow", m.grow, func() { l.grow(volume) }},
		{"delete snapshot", m.deleteSnapshot * min(len(l.ancestors), 1), func() { l.deleteSnapshot(anyOf(l, l.ancestors)) }},
		{"remove", m.remove, func() { l.remove(anyOf(l, l.members), l.random.IntN(4) == 0) }},
		{"check", m.check, l.checkSome},
	}
	var wheel []int
	for i, o := range operations {
		wheel = append(wheel, slices.Repeat([]int{i}, o.share)...)
	}
	o := operations[anyOf(l, wheel)]
	o.do()
	return o.name
}

// round adds a level with data to a volume's chain, and keeps the snapshot or deletes it.
func (l *lineage) round(m *member) {
	l.write(m)
	a := l.snapshot(m)
	l.rollBack(a)
	if l.check(m); l.random.IntN(3) > 0 {
		l.deleteSnapshot(a)
	}
}

// checkSome checks a volume, a snapshot, and its changes since an older one of its volume.
func (l *lineage) checkSome() {
	l.check(anyOf(l, l.members))
	if len(l.ancestors) == 0 {
		return
	}
	at := l.random.IntN(len(l.ancestors))
	a := l.ancestors[at]
	l.checkSnapshot(a)
	if older := slices.DeleteFunc(slices.Clone(l.ancestors[:at]), func(o *ancestor) bool { return o.volume != a.volume }); a.volume != nil && len(older) > 0 {
		l.checkChanges(anyOf(l, older), a)
	}
}

// randomSteps runs operations of all mixes. With faults, it kills servers while copies are made.
func randomSteps(steps int, faults bool) func(*stage) {
	return withLineage(false, func(l *lineage) {
		for i := range steps {
			l.done[l.step(mixes[i*len(mixes)/steps])]++
			time.Sleep(time.Duration(l.random.Int64N(int64(operationGap))))
			unfinished, finished := l.copies()
			l.done["copies"] = max(l.done["copies"], finished)
			switch {
			case i%100 == 99:
				l.checkAll()
			case !faults || len(unfinished) == 0:
			case l.random.IntN(4) == 0:
				l.done["faults"]++
				l.killLeader()
			case l.random.IntN(3) == 0:
				l.done["faults"]++
				l.cutPower(anyOf(l, l.servers))
			}
		}
	})
}

func playLineage(t *testing.T, seed uint64, script func(*stage)) Result {
	t.Helper()
	r, err := perform(t, seed, 0, script)
	if report(t, seed, r); err != nil {
		t.Fatalf("seed %d: %v", seed, err)
	}
	t.Logf("seed %d: %v in %v", seed, r.Done, r.Virtual)
	return r
}

// TestAThousandRandomStepsKeepAllDataAndFreeAllSpace creates, writes, rolls back and deletes
// volumes, snapshots and clones in random order.
func TestAThousandRandomStepsKeepAllDataAndFreeAllSpace(t *testing.T) {
	for _, seed := range seeds(t, 1) {
		r := playLineage(t, seed, randomSteps(1000, false))
		for _, kind := range []string{"write", "snapshot", "roll back", "clone", "delete snapshot", "remove", "check", "copies"} {
			if r.Done[kind] == 0 {
				t.Errorf("seed %d: there was no %s", seed, kind)
			}
		}
	}
}

func TestLevelsAreMergedThroughFaults(t *testing.T) {
	for _, seed := range seeds(t, 1) {
		playLineage(t, seed, func(s *stage) {
			s.copyAt(64 << 10)
			randomSteps(250, true)(s)
		})
	}
}

// TestRollbacksAndClonesHaveNoLimit builds chains that would exceed the maximum without copies.
func TestRollbacksAndClonesHaveNoLimit(t *testing.T) {
	playLineage(t, 1, withLineage(false, func(l *lineage) {
		m := l.create()
		for i := range 2 * (fsm.MaxParents + 2) {
			l.write(m)
			if a := l.snapshot(m); i < fsm.MaxParents+2 {
				l.rollBack(a)
			} else {
				m = l.branch(a)
			}
		}
		l.checkChanges(l.ancestors[0], l.ancestors[fsm.MaxParents])
	}))
}

// copyAt limits how many bytes a second are copied.
func (s *stage) copyAt(rate int) {
	m, err := s.metaClient("admin")
	s.need(err)
	defer m.Close()
	_, err = m.SetConfig(context.Background(), &metapb.SetConfigRequest{Set: map[string]string{"mds.wd.recovery_rate": fmt.Sprint(rate)}})
	s.need(err)
}

// spareLevels returns a linked clone with three levels of its own, and the snapshots that keep them
// from being merged. The levels overwrite and zero blocks of the template.
func (l *lineage) spareLevels() (m *member, snapshots []*ancestor) {
	template := l.create()
	for _, first := range hotSectors(template.size) {
		l.put(template, first, blockSectors, false)
	}
	m = l.branch(l.snapshot(template))
	for round := range 3 {
		for i, first := range hotSectors(m.size)[round:] {
			if i%2 == 0 {
				l.put(m, first, blockSectors, round == 1)
			}
		}
		snapshots = append(snapshots, l.snapshot(m))
		l.rollBack(snapshots[round])
	}
	l.check(m)
	return m, snapshots
}

// mergeLevels deletes snapshots, and calls meanwhile. The volume stays open until the old levels
// are gone.
func mergeLevels(meanwhile func(*lineage)) func(*stage) {
	return withLineage(false, func(l *lineage) {
		m, snapshots := l.spareLevels()
		l.copyAt(4 << 10)
		for _, a := range snapshots {
			l.deleteSnapshot(a)
		}
		meanwhile(l)
		l.settle()
		if _, finished := l.copies(); finished != 1 {
			l.wrong("there are %d copies, want 1", finished)
		}
		l.check(m)
		l.cutPower(l.servers...)
	})
}

// awaitCopy waits until an unfinished copy is in a state.
func (l *lineage) awaitCopy(what string, is func(*fsm.File) bool) {
	l.until(what, func() bool {
		unfinished, _ := l.copies()
		return slices.ContainsFunc(unfinished, is)
	})
}

// crashesOfACopy interrupts a copy at each of its steps.
func crashesOfACopy() map[string]func(*stage) {
	moments := map[string]func(*lineage){
		"it has begun": func(l *lineage) { l.awaitCopy("a copy begins", func(*fsm.File) bool { return true }) },
		"it is half written": func(l *lineage) {
			l.awaitCopy("a copy has data", func(f *fsm.File) bool { return f.Counts.Chunks > 0 })
			time.Sleep(2 * time.Second)
		},
		"it is filled": func(l *lineage) {
			l.awaitCopy("a copy is closed", func(f *fsm.File) bool { return f.Node.Clean && f.Node.Epoch > 0 })
		},
		"it is the parent": func(l *lineage) { l.until("a copy ends", func() bool { _, n := l.copies(); return n > 0 }) },
	}
	scripts := map[string]func(*stage){}
	for moment, await := range moments {
		scripts["the leader dies when "+moment] = mergeLevels(func(l *lineage) { await(l); l.killLeader() })
		scripts["power fails when "+moment] = mergeLevels(func(l *lineage) { await(l); l.cutPower(l.servers...) })
	}
	return scripts
}

func TestACopySurvivesACrashAtEachStep(t *testing.T) {
	for name, script := range crashesOfACopy() {
		t.Run(name, func(t *testing.T) { playWithoutFindings(t, 1, script) })
	}
}

// heldByOldClient: levels become unneeded while a client that cannot follow has the volume open.
var heldByOldClient = withLineage(true, func(l *lineage) {
	m, snapshots := l.spareLevels()
	for _, a := range snapshots {
		l.deleteSnapshot(a)
	}
	time.Sleep(stepTimeout)
	l.check(m)
	l.do("list what is pending", codes.OK, func(ctx context.Context, c metapb.MetaClient) error {
		r, err := c.ListPending(ctx, &metapb.ListPendingRequest{})
		if err == nil && (len(r.Consolidations) != 1 || r.Consolidations[0].Blocked == "") {
			l.wrong("the merge is not reported as blocked: %v", r)
		}
		return err
	})
	l.shut(m)
	l.settle()
})

// TestACopyGivesWayWhenSpaceRunsOut fills the disks while a copy is made.
func TestACopyGivesWayWhenSpaceRunsOut(t *testing.T) {
	playWithoutFindings(t, 1, mergeLevels(func(l *lineage) {
		l.awaitCopy("a copy has data", func(f *fsm.File) bool { return f.Counts.Chunks > 0 })
		for _, c := range l.servers {
			c.disk.Limit(1)
		}
		l.until("the copy is abandoned", func() bool { unfinished, _ := l.copies(); return len(unfinished) == 0 })
		if _, finished := l.copies(); finished > 0 {
			l.need(fmt.Errorf("the copy was finished on full disks"))
		}
		l.heal()
		time.Sleep(time.Minute)
	}))
}

// TestACorruptBlockStaysAnErrorWhenLevelsAreMerged corrupts all replicas of a block in a level that
// is then due to be merged. The template's older data must not show through.
func TestACorruptBlockStaysAnErrorWhenLevelsAreMerged(t *testing.T) {
	playWithoutFindings(t, 1, withLineage(false, func(l *lineage) {
		m, snapshots := l.spareLevels()
		l.shut(m)
		l.cutPower(l.servers...) // empties the journals
		l.corruptEverywhere(snapshots[0], hot[0])
		for _, a := range snapshots {
			l.deleteSnapshot(a)
		}
		time.Sleep(10 * time.Minute)
		reads := m.reads()
		blocktest.Do(l.opened(m), reads...)
		if reads[0].Err == nil {
			l.wrong("the corrupt block was read without an error")
		}
		l.expect(firstError(reads[1:]))
		l.compare(m.path, m.image, m.dev.Size(), reads[1:])
		l.put(m, hot[0]*blockSectors, blockSectors, false)
	}))
}

// corruptEverywhere damages a block of a snapshot's first chunk on all servers.
func (l *lineage) corruptEverywhere(a *ancestor, b int64) {
	var key fsm.ChunkKey
	l.view(func(v *fsm.View) {
		s, err := v.Snapshot(a.id)
		l.need(err)
		key.File = s.File
	})
	l.diskFaults.Store(true)
	for _, c := range l.servers {
		l.rotChunk(c, b, func(k fsm.ChunkKey) bool { return k == key })
	}
}
