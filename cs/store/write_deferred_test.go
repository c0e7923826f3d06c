package store

import (
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/effort"
)

func unpaced(int) error { return nil }

// newTrimmed returns a clone whose first blocks were discarded durably, half of them with data.
func newTrimmed(t *testing.T, seed uint64, blocks uint32) *cutOff {
	c := newCutOff(t, seed, nil)
	c.at.Clone, c.under = true, pattern(2, bs)
	c.write(0, pattern(3, int(blocks/2)*bs))
	c.flush()
	must(t, c.s.Zero(idA, c.at, 0, blocks*bs, false))
	c.flush()
	checkpointed(t, c.s)
	return c
}

// withJournals runs a test on stores with either kind of journal.
func withJournals(t *testing.T, test func(t *testing.T)) {
	bothWays(t, func(t *testing.T) {
		if withJournal > 0 || withInternal {
			test(t)
		}
	})
}

// restart starts a new process after a crash.
func (c *cutOff) restart(power bool) {
	c.t.Helper()
	c.m.Restart(power)
	_ = c.s.Close() // too late to save anything
	c.s = opened(c.t, c.m, "cs", Options{})
	c.at.Version++
	must(c.t, c.s.ClearUnverified(idA, c.at.Version, c.unflushed, false, nobody))
}

func (c *cutOff) writeBatch(block uint32, data []byte) error {
	var batch []storeapi.Part
	for at := uint32(0); at < uint32(len(data)); at += bs {
		off := block*bs + at
		batch = append(batch, storeapi.Part{Off: off, Data: data[at : at+bs], Sums: sumsOf(idA, off, data[at:at+bs])})
	}
	c.s.WriteBatch(idA, c.at, batch)
	var err error
	for _, part := range batch {
		err = errors.Join(err, part.Err)
	}
	return err
}

func TestWritesToDiscardedBlocksOfACloneNeedNoSync(t *testing.T) {
	withJournals(t, func(t *testing.T) {
		const blocks = 12 // the journal has room for them without a checkpoint
		c, data := newTrimmed(t, 1, blocks), pattern(4, blocks*bs)
		var syncs atomic.Int32
		c.m.Fails(func(s disktest.Step) error {
			if s.Op == disktest.OpSync && strings.Contains(s.Name, "chunks") {
				syncs.Add(1)
			}
			return nil
		})
		for block := uint32(0); block < blocks; block += 3 {
			c.write(block, data[block*bs:][:bs])
			must(t, c.writeBatch(block+1, data[(block+1)*bs:][:2*bs]))
		}
		if c.flush(); syncs.Load() != 0 {
			t.Errorf("%d syncs of the chunk file for the writes and a flush", syncs.Load())
		}
		if v := verified(t, c.s, idA); v.Bad != 0 || v.Blocks != blocks {
			t.Errorf("scrub: %+v", v)
		}
		syncs.Store(0)
		if checkpointed(t, c.s); syncs.Load() > 2 {
			t.Errorf("%d syncs of the chunk file for a checkpoint", syncs.Load())
		}
		c.m.Forgets(true)
		c.power()
		wantBytes(t, c.s, idA, c.at, 0, data)
		must(t, c.s.Close())
	})
}

// trimHistory has the values that each block of a clone may have after a crash, the newest last.
type trimHistory struct {
	*cutOff
	random *rand.Rand
	values [8][][]byte
}

// step does a random request. If that is a change, it returns its blocks.
func (h *trimHistory) step() (first, n uint32, err error) {
	switch h.random.IntN(12) {
	case 0, 1:
		if err = h.s.Flush(idA.File, h.at.Epoch); err == nil {
			for i, v := range h.values {
				h.values[i] = v[len(v)-1:]
			}
		}
		return 0, 0, err
	case 2:
		if h.s.journal != nil {
			err = h.s.checkpoint()
		}
		return 0, 0, err
	case 3:
		return 0, 0, h.s.Reclaim(idA, unpaced)
	}
	first = h.random.Uint32N(uint32(len(h.values)))
	n = min(1+h.random.Uint32N(3), uint32(len(h.values))-first)
	data := pattern(h.random.Uint64(), int(n)*bs)
	switch h.random.IntN(4) {
	case 0:
		err = write(h.s, idA, h.at, first*bs, data)
	case 1:
		err = h.writeBatch(first, data)
	default:
		clear(data)
		err = h.s.Zero(idA, h.at, first*bs, n*bs, false)
	}
	for i := range n {
		h.values[first+i] = append(h.values[first+i], data[i*bs:][:bs])
	}
	return first, n, err
}

// crash does requests until the process is killed, and checks the blocks after the next start.
func (h *trimHistory) crash() {
	h.m.KillIn(1+h.random.IntN(70), func() {})
	first, n, err := h.step()
	for err == nil {
		first, n, err = h.step()
	}
	how := h.random.IntN(3)
	if how == 2 { // the power fails during the replay
		h.m.Restart(false)
		_ = h.s.Close() // too late to save anything
		h.m.KillIn(1+h.random.IntN(60), func() {})
		if s, err := Open(h.m, "cs", Options{}); err == nil {
			h.s = s
		}
	}
	h.restart(how > 0)
	for i, values := range h.values {
		block := uint32(i)
		if interrupted := block >= first && block < first+n; how == 0 && !interrupted {
			values = values[len(values)-1:] // only a power cut loses answered writes
		}
		h.values[i] = [][]byte{h.wantOneOf("after a crash", block, values...)}
	}
}

func TestNoCrashBringsBackWhatADiscardHasHidden(t *testing.T) {
	effort.Slow(t)
	bothWays(t, func(t *testing.T) {
		for seed := range effort.Seeds(t, 150) {
			h := &trimHistory{cutOff: newCutOff(t, seed, nil), random: rand.New(rand.NewPCG(seed, 7))}
			h.at.Clone, h.under = true, pattern(2, bs)
			h.write(uint32(len(h.values)), h.under) // creates the layer
			for i := range h.values {
				h.values[i] = [][]byte{h.under}
			}
			for range 3 {
				h.crash()
			}
			must(t, h.s.Close())
		}
	})
}

// The first discard leaves the data in place. The second one must not punch them either.
func TestOverlappingDiscardsDoNotExposeTheParent(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		for seed := range effort.Seeds(t, 20) {
			c, kept := newTrimmed(t, seed, 2), pattern(5, bs)
			c.write(8, kept)
			c.flush()
			checkpointed(t, c.s)
			c.zero(8)
			must(t, c.s.Zero(idA, c.at, 8*bs, 2*bs, false))
			c.power()
			c.wantOneOf("discarded twice", 8, kept, zeros[:])
			must(t, c.s.Close())
		}
	})
}

// The write gets space for the block with left data, but not for the next one.
func TestARefusedWriteOverADiscardDoesNotExposeTheParent(t *testing.T) {
	withJournals(t, func(t *testing.T) {
		for seed := range effort.Seeds(t, 60) {
			c, kept, fresh := newTrimmed(t, seed, 4), pattern(5, bs), pattern(6, 2*bs)
			c.write(4, kept)
			c.flush()
			checkpointed(t, c.s)
			c.zero(4)
			limited(t, c.m, c.s, 0)
			c.m.KillIn(1+int(seed%10), func() {})
			if err := write(c.s, idA, c.at, 3*bs, fresh); err == nil {
				t.Fatal("the write has found space")
			}
			c.m.Limit(0)
			c.power()
			c.wantOneOf("without space", 3, zeros[:])
			c.wantOneOf("with left data", 4, kept, zeros[:], fresh[bs:])
			must(t, c.s.Close())
		}
	})
}

func TestDeferredChecksumsSurviveTheFailureOfTheInternalJournal(t *testing.T) {
	withInternal = true
	defer func() { withInternal = false }()
	c, data := newTrimmed(t, 1, 4), pattern(4, 3*bs)
	c.write(0, data[:bs])
	c.m.Fails(func(s disktest.Step) error {
		if strings.Contains(s.Name, internalName) {
			return errors.New("injected")
		}
		return nil
	})
	c.write(1, data[bs:2*bs])
	c.write(2, data[2*bs:])
	c.m.Kill()
	c.restart(false)
	wantBytes(t, c.s, idA, c.at, 0, data)
	must(t, c.s.Close())
}

func TestTheRewriteOfALastReplicaStoresDeferredChecksums(t *testing.T) {
	withJournals(t, func(t *testing.T) {
		for failing := range int32(2) { // the sync of the data, or that of the checksums
			c, data := newTrimmed(t, 1, 4), pattern(4, 4*bs)
			c.write(0, data)
			var syncs atomic.Int32
			c.m.Fails(func(s disktest.Step) error {
				if s.Op == disktest.OpSync && strings.Contains(s.Name, "chunks") && syncs.Add(1) == failing+1 {
					return errors.New("injected")
				}
				return nil
			})
			r := c.s.lookup(idA)
			wantErr(t, c.s.syncLayer(r.top()), storeapi.ErrIO)
			must(t, errors.Join(c.s.recordFailure(r), c.s.rewrite(r)))
			c.m.Forgets(true)
			c.power()
			wantBytes(t, c.s, idA, c.at, 0, data)
			must(t, c.s.Close())
		}
	})
}

// Each writer has blocks of its own. Checkpoints, reclaiming, scrubbing and a merge run meanwhile.
func TestDeferredChecksumsSurviveConcurrentUpkeep(t *testing.T) {
	withJournals(t, func(t *testing.T) {
		for seed := range effort.Seeds(t, 10) {
			const writers, blocks = 4, 24
			c, want := newTrimmed(t, seed, blocks), make([]byte, blocks*bs)
			c.write(0, pattern(seed, int(1+seed%2*(blocks-1))*bs)) // decides the direction of the merge
			c.at.Layer++
			must(t, errors.Join(c.s.Zero(idA, c.at, 0, blocks*bs, false), c.s.MarkGone(idA.File, 2, 3)))
			errs := make([]error, writers+1)
			var wg sync.WaitGroup
			for w := range uint32(writers) {
				wg.Go(func() {
					r := rand.New(rand.NewPCG(seed, uint64(w)))
					for range 40 {
						off := (r.Uint32N(blocks/writers)*writers + w) * bs
						copy(want[off:], pattern(r.Uint64(), bs))
						errs[w] = errors.Join(errs[w], c.s.Zero(idA, c.at, off, bs, false), write(c.s, idA, c.at, off, want[off:][:bs]))
					}
				})
			}
			for range 3 {
				errs[writers] = errors.Join(errs[writers], c.s.checkpoint(), c.s.Merge(idA, unpaced), c.s.Reclaim(idA, unpaced))
				if v := verified(t, c.s, idA); v.Bad != 0 {
					t.Errorf("scrub: %+v", v)
				}
			}
			wg.Wait()
			must(t, errors.Join(errs...))
			c.m.Kill()
			c.restart(false)
			wantBytes(t, c.s, idA, c.at, 0, want)
			must(t, c.s.Close())
		}
	})
}

func TestALostBlockEndsItsDeferral(t *testing.T) {
	withJournals(t, func(t *testing.T) {
		c := newTrimmed(t, 1, 2)
		c.write(0, pattern(4, 2*bs))
		l := c.s.lookup(idA).top()
		c.zero(0)
		c.write(0, pattern(5, bs))
		must(t, l.replaceCode(0, chunk.Lost))
		checkpointed(t, c.s)
		c.power()
		codes := make([]uint32, 2)
		if must(t, c.s.Table(idA, c.at, 0, 2*bs, codes, false)); codes[0] != chunk.Lost || !chunk.HasData(codes[1]) {
			t.Errorf("codes %x", codes)
		}
		must(t, c.s.Close())
	})
}
