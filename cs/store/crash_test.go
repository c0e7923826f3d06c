package store

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/effort"
)

// crashBlocks is how many blocks of each chunk the crash tests use. It is small, so that operations
// often meet.
const crashBlocks = 6

// history has the guarantees that the store must keep after a crash.
type history struct {
	layer  uint32
	epoch  uint64 // acknowledged
	tried  uint64
	clone  bool // the file is a clone
	chunks map[chunk.ID]*chunkHistory
	frozen map[uint32]map[chunk.ID][crashBlocks][]byte // of layers that are not gone, what was flushed; nil: anything

	unflushed map[uint32]map[chunk.ID][crashBlocks][]byte // of such that began since the last flush, what they held
}

type chunkHistory struct {
	acked   [crashBlocks][]byte // what a read must return; nil: anything
	synced  [crashBlocks]bool   // also after a power cut
	wrote   [crashBlocks]bool   // ever
	had     [crashBlocks]bool   // and that was made durable: where absent blocks may show the parent, it is never absent again
	version uint64
	maybe   uint64 // a version that was asked for last
	open    bool   // a write has been tried since it was clean: it may be unverified
	must    bool   // a write was acknowledged since: it must be unverified
}

// crashOp is one operation of a script. before removes the guarantees that end with the operation;
// after it, the new ones are added to the history.
type crashOp struct {
	name   string
	before func(h *history)
	do     func(s *Store, h *history) error
	after  func(h *history)
}

func (h *history) access(id chunk.ID) storeapi.Access {
	return storeapi.Access{Epoch: h.epoch, Version: h.chunks[id].version, Layer: h.layer, Clone: h.clone}
}

// script makes a sequence of operations from a seed.
func script(seed uint64) []crashOp {
	rnd := rand.New(rand.NewPCG(seed, 2))
	ids := []chunk.ID{{File: 7, Index: 0}, {File: 7, Index: 1}, {File: 7, Index: 300}}
	ops := []crashOp{prepareOp(ids)}
	for i := range 14 {
		id := ids[rnd.IntN(len(ids))]
		if (withJournal > 0 || withInternal) && rnd.IntN(6) == 0 {
			ops = append(ops, crashOp{name: "checkpoint", do: func(s *Store, h *history) error { return s.checkpoint() }})
		}
		if rnd.IntN(6) == 0 {
			ops = append(ops, reclaimOp())
		}
		switch rnd.IntN(10) {
		case 0, 1, 2:
			ops = append(ops, writeOp(id, rnd, uint64(i), rnd.IntN(3) == 0))
			if rnd.IntN(3) == 0 {
				ops = append(ops, flushAheadOp())
			}
		case 3:
			ops = append(ops, partOp(id, rnd, uint64(i)))
		case 4:
			ops = append(ops, zeroOp(id, rnd))
		case 5:
			ops = append(ops, flushOp())
		case 6:
			ops = append(ops, markCleanOp(ids))
		case 7:
			ops = append(ops, fenceOp())
		case 8:
			ops = append(ops, bumpOp(id))
		case 9:
			if ops = append(ops, newLayerOp()); rnd.IntN(2) == 0 {
				ops = append(ops, flushOp()) // R11flush
			}
			if rnd.IntN(2) == 0 {
				ops = append(ops, mergeOps(ids, rnd)...)
			}
		}
	}
	return ops
}

func prepareOp(ids []chunk.ID) crashOp {
	return crashOp{name: "prepare",
		do: func(s *Store, h *history) error {
			var ps []Preparation
			for _, id := range ids {
				ps = append(ps, preparation(id))
			}
			h.tried = 1
			return errors.Join(s.Prepare(ps)...)
		},
		after: func(h *history) {
			h.epoch = 1
			for _, id := range ids {
				c := &chunkHistory{version: 1}
				for b := range c.acked {
					c.acked[b], c.synced[b] = make([]byte, bs), true
				}
				h.chunks[id] = c
			}
		}}
}

// writing drops the guarantees for blocks that are being changed.
func (c *chunkHistory) writing(first, n int) {
	c.open = true
	for b := first; b < first+n; b++ {
		c.acked[b], c.synced[b], c.wrote[b] = nil, false, true
	}
}

func writeOp(id chunk.ID, rnd *rand.Rand, seed uint64, sync bool) crashOp {
	first := rnd.IntN(crashBlocks)
	n := 1 + rnd.IntN(crashBlocks-first)
	data := blockdata.Mixed(seed*100+id.File+uint64(id.Index), n*bs)
	batch := !sync && rnd.IntN(2) == 0
	return crashOp{name: fmt.Sprintf("write %s %d+%d sync=%t batch=%t", id, first, n, sync, batch),
		before: func(h *history) { h.chunks[id].writing(first, n) },
		do: func(s *Store, h *history) error {
			if batch {
				return writeAsBatch(s, id, h.access(id), uint32(first*bs), data)
			}
			grouped := sync && first%2 == 0
			group := []storeapi.Written{{ID: id, Access: h.access(id)}}
			group[0].Err = s.Write(id, h.access(id), uint32(first*bs), data, sumsOf(id, uint32(first*bs), data), sync && !grouped)
			if grouped {
				commit(s, group)
			}
			return group[0].Err
		},
		after: func(h *history) {
			c := h.chunks[id]
			c.must = true
			for i := range n {
				c.acked[first+i], c.synced[first+i] = data[i*bs:(i+1)*bs], sync
				c.had[first+i] = c.had[first+i] || sync
			}
		}}
}

func partOp(id chunk.ID, rnd *rand.Rand, seed uint64) crashOp {
	block, at := rnd.IntN(crashBlocks), rnd.IntN(7)*512
	data := blockdata.Mixed(seed*100+77, 512)
	var was []byte
	return crashOp{name: fmt.Sprintf("write %s %d at %d", id, block, at),
		before: func(h *history) {
			was = h.chunks[id].acked[block]
			h.chunks[id].writing(block, 1)
		},
		do: func(s *Store, h *history) error {
			return write(s, id, h.access(id), uint32(block*bs+at), data)
		},
		after: func(h *history) {
			h.chunks[id].must = true
			h.chunks[id].acked[block] = append([]byte(nil), was...)
			copy(h.chunks[id].acked[block][at:], data)
		}}
}

func zeroOp(id chunk.ID, rnd *rand.Rand) crashOp {
	first := rnd.IntN(crashBlocks)
	n := 1 + rnd.IntN(crashBlocks-first)
	return crashOp{name: fmt.Sprintf("zero %s %d+%d", id, first, n),
		before: func(h *history) { h.chunks[id].writing(first, n) },
		do: func(s *Store, h *history) error {
			return s.Zero(id, h.access(id), uint32(first*bs), uint32(n*bs), false)
		},
		after: func(h *history) {
			h.chunks[id].must = true
			for b := first; b < first+n; b++ {
				h.chunks[id].acked[b] = make([]byte, bs)
			}
		}}
}

func (h *history) allSynced() {
	maps.Copy(h.frozen, h.unflushed)
	clear(h.unflushed)
	for _, c := range h.chunks {
		for b := range c.synced {
			c.synced[b] = c.acked[b] != nil
			c.had[b] = c.had[b] || c.synced[b] && c.wrote[b]
		}
	}
}

// oldest returns the lowest layer that may not be flushed, 0 if only the last one may not be.
func (h *history) oldest() (layer uint32) {
	for l := range h.unflushed {
		if layer == 0 || l < layer {
			layer = l
		}
	}
	return layer
}

// flushAheadOp is a flush that no client has requested, and that guarantees nothing.
func flushAheadOp() crashOp {
	return crashOp{name: "flush ahead", do: func(s *Store, h *history) error { return s.Flush(7, h.epoch) }}
}

func flushOp() crashOp {
	return crashOp{name: "flush", do: func(s *Store, h *history) error { return s.Flush(7, h.epoch) },
		after: (*history).allSynced}
}

func markCleanOp(ids []chunk.ID) crashOp {
	return crashOp{name: "mark clean",
		before: func(h *history) {
			for _, c := range h.chunks {
				c.must = false
			}
		},
		do: func(s *Store, h *history) error {
			var all []storeapi.ChunkVersion
			for _, id := range ids {
				all = append(all, storeapi.ChunkVersion{Index: id.Index, Version: h.chunks[id].version})
			}
			return s.MarkClean(7, h.epoch, all)
		},
		after: func(h *history) {
			h.allSynced()
			for _, c := range h.chunks {
				c.open = false
			}
		}}
}

func fenceOp() crashOp {
	return crashOp{name: "fence", before: func(h *history) { h.tried = h.epoch + 1 },
		do: func(s *Store, h *history) error {
			open, err := s.Fence(7, h.tried)
			if err != nil {
				return err
			}
			for id, c := range h.chunks {
				listed := false
				for _, o := range open {
					listed = listed || o.Index == id.Index
				}
				if listed != c.must {
					return fmt.Errorf("chunk %s listed as open: %t, want %t", id, listed, c.must)
				}
			}
			return nil
		},
		after: func(h *history) { h.epoch = h.tried }}
}

func bumpOp(id chunk.ID) crashOp {
	return crashOp{name: "bump " + id.String(),
		before: func(h *history) { h.chunks[id].maybe = h.chunks[id].version + 2 },
		do: func(s *Store, h *history) error {
			return s.BumpVersions(7, h.epoch, []storeapi.ChunkVersion{{Index: id.Index, Version: h.chunks[id].maybe}})
		},
		after: func(h *history) { h.chunks[id].version = h.chunks[id].maybe }}
}

func reclaimOp() crashOp {
	return crashOp{name: "reclaim", do: func(s *Store, h *history) error {
		var errs []error
		for _, id := range s.Reclaimable() {
			errs = append(errs, s.Reclaim(id, freely))
		}
		return errors.Join(errs...)
	}}
}

// runScript runs the operations until one fails.
func runScript(s *Store, h *history, ops []crashOp) (crashOp, error) {
	for _, op := range ops {
		if op.before != nil {
			op.before(h)
		}
		if op.do != nil {
			if err := op.do(s, h); err != nil {
				return op, err
			}
		}
		if op.after != nil {
			op.after(h)
		}
	}
	return crashOp{}, nil
}

func TestEveryPromiseHoldsAfterACrashAtAnyStep(t *testing.T) {
	effort.Slow(t)
	everyWay(t, testEveryPromiseHoldsAfterACrashAtAnyStep)
}

func testEveryPromiseHoldsAfterACrashAtAnyStep(t *testing.T) {
	seeds := uint64(15)
	if withJournal > 0 || withInternal || coarse > 0 {
		seeds = 6 // with a journal each takes longer, as the journal is created and read every time
	}
	if effort.Short(t) {
		seeds = 1
	}
	for seed := range seeds {
		for _, power := range []bool{false, true} {
			t.Run(fmt.Sprintf("seed %d power %t", seed, power), func(t *testing.T) {
				ops := script(seed)
				for step := 1; crashAt(t, seed, ops, step, power); step++ {
				}
			})
		}
	}
}

// crashAt crashes the store in that step of the script, or in Close after it, and checks the
// result. It returns false if the script ended before.
func crashAt(t *testing.T, seed uint64, ops []crashOp, step int, power bool) bool {
	m := crashDisk(seed*1000 + uint64(step))
	created(t, m, "cs")
	s := opened(t, m, "cs", Options{})
	if seed%2 == 1 {
		s.cache.maxFiles, s.cache.maxTables = 1, testBlocks*chunk.CodeSize // files are closed while dirty
	}
	h := &history{layer: 1, chunks: map[chunk.ID]*chunkHistory{}, frozen: map[uint32]map[chunk.ID][crashBlocks][]byte{},
		unflushed: map[uint32]map[chunk.ID][crashBlocks][]byte{}}
	h.clone = seed%4 < 2
	s.mergeLast, s.mergeEarly = int(seed%3), 0
	m.Dies(step)
	op, err := runScript(s, h, ops)
	closed := err == nil
	if err != nil && !errors.Is(err, disk.ErrDead) && !errors.Is(err, storeapi.ErrIO) {
		t.Fatalf("step %d: %s: %v", step, op.name, err)
	}
	if err := s.Close(); closed && err != nil {
		closed = false
	}
	m.Restart(power)
	h.checkDisk(t, m, step)
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	if t.Failed() {
		return false
	}
	if op.name == "" {
		op.name = "close"
	}
	when := fmt.Sprintf("killed in step %d, %s", step, op.name)
	h.check(t, s, when, power, closed)
	if !t.Failed() {
		h.checkAgain(t, m, when)
	}
	return !closed && !t.Failed()
}

// checkDisk runs Check, which may find nothing worse than torn blocks in unverified chunks.
func (h *history) checkDisk(t *testing.T, m *disktest.Mem, step int) {
	_, err := Check(m, "cs", func(p Problem) {
		if p.Severity == Damage || p.Severity == Torn && !h.chunks[p.ID].open {
			t.Errorf("step %d: %s", step, p)
		}
	})
	must(t, err)
}

func (h *history) check(t *testing.T, s *Store, when string, power, closed bool) {
	all := inventory(s)
	if f := s.file(7, false); h.epoch > 0 && (f == nil || f.epoch.Load() != h.epoch && f.epoch.Load() != h.tried) {
		t.Errorf("%s: the epoch is not %d or %d", when, h.epoch, h.tried)
	}
	cause := ProcessDied
	if power {
		cause = MachineDied
	}
	for id, c := range h.chunks {
		r, ok := all[id]
		switch {
		case !ok || r.State != InSync:
			t.Errorf("%s: chunk %s is %+v", when, id, r)
		case r.Version != c.version && r.Version != c.maybe:
			t.Errorf("%s: chunk %s has version %d, not %d or %d", when, id, r.Version, c.version, c.maybe)
		case closed && r.Unverified != Sound, r.Unverified != Sound && r.Unverified != cause, r.Unverified != Sound && !c.open,
			r.Unverified == Sound && c.must && !closed:
			t.Errorf("%s: chunk %s is unverified %s, open %t, must %t", when, id, r.Unverified, c.open, c.must)
		}
		c.version = r.Version
		h.epoch = s.file(7, false).epoch.Load()
		h.checkChunk(t, s, id, r, when, power && !closed)
	}
}

func (h *history) checkChunk(t *testing.T, s *Store, id chunk.ID, r Replica, when string, power bool) {
	c := h.chunks[id]
	if r.Unverified != Sound {
		_, err := readAll(s, id, h.access(id), 0, bs)
		wantErr(t, err, storeapi.ErrUnverified)
		wantErr(t, write(s, id, h.access(id), 0, blockdata.Mixed(1, bs)), storeapi.ErrUnverified)
		must(t, s.ClearUnverified(id, c.version, h.oldest(), false, nobody))
	}
	got, err := readAll(s, id, h.access(id), 0, crashBlocks*bs)
	if err != nil {
		t.Errorf("%s: chunk %s: %v", when, id, err)
		return
	}
	for b, want := range c.acked {
		if want != nil && (c.synced[b] || !power) && !bytes.Equal(got[b*bs:(b+1)*bs], want) {
			t.Errorf("%s: chunk %s lost block %d (synced %t)", when, id, b, c.synced[b])
		}
	}
	codes := make([]uint32, crashBlocks)
	must(t, s.Table(id, h.access(id), 0, crashBlocks*bs, codes, false))
	for b, had := range c.had {
		if had && h.clone && codes[b] == chunk.Absent {
			t.Errorf("%s: chunk %s has no block %d any more", when, id, b)
		}
	}
	h.checkFrozen(t, s, id, when)
	must(t, s.Merge(id, freely))
	wantBytes(t, s, id, h.access(id), 0, got)
	h.checkFrozen(t, s, id, when+", then merged")
	must(t, write(s, id, h.access(id), 0, blockdata.Mixed(1, bs)))
}

func TestTheWorstCauseIsKept(t *testing.T) { bothWays(t, testTheWorstCauseIsKept) }

func testTheWorstCauseIsKept(t *testing.T) {
	for _, c := range []struct {
		first, second bool
		want          UnverifiedCause
	}{{false, false, ProcessDied}, {false, true, MachineDied}, {true, false, MachineDied}, {true, true, MachineDied}} {
		s, m := memStore(t, idA)
		must(t, write(s, idA, access, 0, blockdata.Mixed(1, bs)))
		m.Restart(c.first)
		opened(t, m, "cs", Options{})
		m.Restart(c.second)
		again := opened(t, m, "cs", Options{})
		if got := inventory(again)[idA].Unverified; got != c.want {
			t.Errorf("after power cuts %t, %t: %s, want %s", c.first, c.second, got, c.want)
		}
		must(t, again.Close())
		again = opened(t, m, "cs", Options{})
		if got := inventory(again)[idA].Unverified; got != c.want {
			t.Errorf("and after a clean restart: %s, want %s", got, c.want)
		}
		must(t, again.Close())
	}
}

func TestStoreInUseOrOfAnotherFormatIsNotOpened(t *testing.T) {
	dir := t.TempDir() + "/cs"
	_, err := Open(disk.OS{}, dir, Options{})
	wantErr(t, err, ErrFormat)
	created(t, disk.OS{}, dir)
	if err := Create(disk.OS{}, dir); err == nil || !strings.Contains(err.Error(), "exist") {
		t.Fatalf("created twice: %v", err)
	}
	s := opened(t, disk.OS{}, dir, Options{})
	_, err = Open(disk.OS{}, dir, Options{})
	wantErr(t, err, ErrLocked)
	must(t, s.db.commit(disk.Change{Key: metaKey(metaFormat), Value: []byte{9, 0, 0, 0}}))
	must(t, s.Close())
	_, err = Open(disk.OS{}, dir, Options{})
	wantErr(t, err, ErrFormat)
}
