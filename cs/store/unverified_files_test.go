package store

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/chunkdamage"
	"pstorage/itest/harness/effort"
)

// newCrashedSite returns a damageSite whose replica is unverified.
func newCrashedSite(t *testing.T, power bool) damageSite {
	p := newDamageSite(t)
	p.write(2*bs, pattern(2, bs))
	must(t, p.s.Flush(idA.File, 1))
	p.restart(power)
	return p
}

func asLastResort(member Other) Clearing {
	return Clearing{Version: 1, Last: true, LastResort: true, ProvenOnly: true, Member: member}
}

// TestDamageSweepOfALastResort omits the damage that looks like an interrupted write.
func TestDamageSweepOfALastResort(t *testing.T) {
	effort.Slow(t)
	good := from(newDamageSite(t).s)
	for _, kind := range chunkdamage.All() {
		if !strings.HasPrefix(kind.Name, "file") && !strings.HasPrefix(kind.Name, "header") && !strings.HasSuffix(kind.Name, "truncated") {
			continue
		}
		for variant := range 16 {
			layer, power, legacy, alone := uint32(1+variant&1), variant&2 != 0, variant&4 != 0, variant&8 != 0
			t.Run(fmt.Sprint(kind.Name, variant), func(t *testing.T) {
				p := newCrashedSite(t, power)
				if legacy {
					p.toLegacy()
				}
				p.damage(kind.Name, layer, 2)
				if alone {
					must(t, p.s.Clear(idA, asLastResort(nobody)))
					p.neverWrong()
					return
				}
				must(t, p.s.Clear(idA, asLastResort(good)))
				p.intact()
			})
		}
	}
}

func TestAReplicaThatHasLostBlocksIsASourceOnlyAsALastResort(t *testing.T) {
	for _, kind := range []string{"file deleted", "table truncated", "data truncated", "table sector zeroed", "data page punched"} {
		t.Run(kind, func(t *testing.T) {
			p := newCrashedSite(t, false)
			p.damage(kind, 2, 3)
			for range 2 { // what the first attempt restores must not satisfy the second
				wantErr(t, p.s.Clear(idA, Clearing{Version: 1, Last: true, Member: nobody}), storeapi.ErrIO)
				p.restart(false)
			}
			reported := make(chan bool, 1)
			p.s.options.OnBadReplica = func(_ chunk.ID, _ string, corrupt bool) { reported <- corrupt }
			must(t, p.s.Clear(idA, asLastResort(nobody)))
			if !<-reported {
				t.Error("the replica is not reported as corrupt")
			}
			p.neverWrong()
		})
	}
}

func TestADamagedDiscardUncoversNothingWithoutAPowerFailure(t *testing.T) {
	p := newCrashedSite(t, false)
	p.damage("table bit flipped", 2, discardedBlock)
	must(t, p.s.Clear(idA, asLastResort(nobody)))
	p.neverWrong()
}

func TestAnUnverifiedReplicaSuppliesBlocksDespiteItsHeaderOrSize(t *testing.T) {
	for _, kind := range []string{"header sector zeroed", "data truncated"} {
		helper, p := newCrashedSite(t, true), newCrashedSite(t, true)
		helper.damage("data bit flipped", 2, 3) // as if torn
		helper.damage(kind, 2, 3)
		p.damage("file deleted", 2, 0)
		must(t, p.s.Clear(idA, asLastResort(from(helper.s))))
		p.neverWrong()
		wantBytes(t, p.s, idA, p.at, 0, p.want[2][:3*bs])
	}
}

func TestACrashWhileAFileIsRestoredUncoversNothing(t *testing.T) {
	effort.Slow(t)
	for _, kind := range []string{"data truncated", "table truncated"} {
		for _, legacy := range []bool{false, true} {
			for step, done := 1, false; !done; step++ {
				p := newCrashedSite(t, true)
				if legacy {
					p.toLegacy()
				}
				p.damage(kind, 2, 2)
				p.m.Dies(step)
				done = p.s.Clear(idA, asLastResort(nobody)) == nil
				p.restart(true)
				must(t, p.s.Clear(idA, asLastResort(nobody)))
				p.neverWrong()
			}
		}
	}
}

func TestAnOfflineRepairOfAShortFileUncoversNothing(t *testing.T) {
	p := newCrashedSite(t, true)
	p.damage("data truncated", 2, 2)
	must(t, p.s.Close())
	if done, err := Repair(p.m, "cs", RepairOptions{}, func(string) {}); err != nil || done.Mended != 1 {
		t.Fatalf("%+v, %v", done, err)
	}
	p.s = opened(t, p.m, "cs", Options{})
	must(t, p.s.Clear(idA, asLastResort(nobody)))
	p.neverWrong()
}

func TestAnUnusableFileIsKeptOnAFullDisk(t *testing.T) {
	p := newCrashedSite(t, true)
	p.damage("file of another layer", 2, 2)
	limited(t, p.m, p.s, 0)
	wantErr(t, p.s.Clear(idA, asLastResort(nobody)), storeapi.ErrNoSpace)
	p.m.Limit(0)
	must(t, p.s.Clear(idA, asLastResort(from(newDamageSite(t).s))))
	if kept, err := asides(p.m, "cs"); err != nil || len(kept) != 1 {
		t.Errorf("in quarantine: %v, %v", kept, err)
	}
	p.intact()
}

func TestAClearingWaitsForASilentMemberThatIsBehind(t *testing.T) {
	for _, kind := range []string{"table sector zeroed", "data bit flipped"} {
		p := newCrashedSite(t, false)
		p.damage(kind, 2, 2)
		how := asLastResort(nobody)
		how.Behind = []Other{always(Answer{Kind: Silent})}
		wantErr(t, p.s.Clear(idA, how), ErrNoAnswer)
	}
}

// crashedWithRecord returns the disk of a killed store. Block 0 is in the journal, block 1 only in
// the file, which then gets damaged.
func crashedWithRecord(t *testing.T, kind string) *disktest.Mem {
	s, m := journaledStore(t, journalSize, Options{}, idA)
	must(t, write(s, idA, access, bs, pattern(2, bs)))
	must(t, s.Flush(7, 1))
	s = cut(t, m, s, 1) // so that the file is not provisional, and the journal is empty
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, s.Flush(7, 1))
	m.Restart(false)
	_ = s.Close()
	must(t, chunkdamage.Named(kind).Apply(m, s.layerName(idA, 1), 0))
	return m
}

func TestTheReplayRewritesAHeaderDespiteAReadError(t *testing.T) {
	for failing := range 8 { // 0: none
		m, reads := crashedWithRecord(t, "header bit flipped"), 0
		m.Fails(func(step disktest.Step) error {
			if step.Op == disktest.OpRead && strings.HasSuffix(step.Name, layerName(idA, 1)) {
				if reads++; reads == failing {
					return disk.ErrIO
				}
			}
			return nil
		})
		s := opened(t, m, "cs", Options{})
		m.Fails(nil)
		if r := inventory(s)[idA]; failing == 0 && r.Unverified != ProcessDied {
			t.Errorf("no write is lost, but the replica is %+v", r)
		}
		must(t, s.Clear(idA, asLastResort(nobody)))
		wantBytes(t, s, idA, access, 0, slices.Concat(pattern(1, bs), pattern(2, bs)))
		must(t, s.Close())
	}
}

func TestAReplicaWithoutSpaceForAMissingFileCanBeClearedLater(t *testing.T) {
	for spare := int64(0); spare <= 4*bs; spare += bs {
		m := crashedWithRecord(t, "file deleted")
		total, free, err := m.Space("cs")
		must(t, err)
		m.Limit(int64(total-free) + spare)
		s := opened(t, m, "cs", Options{})
		m.Limit(0)
		must(t, s.Clear(idA, asLastResort(nobody)))
		if got, err := readAll(s, idA, access, 0, bs); err == nil && !slices.Equal(got, pattern(1, bs)) {
			t.Errorf("with %d free bytes, the block is wrong", spare)
		}
		must(t, s.Close())
	}
}

func TestTheReplayIntoAShortFileWaitsForSpace(t *testing.T) {
	m := crashedWithRecord(t, "data truncated")
	total, free, err := m.Space("cs")
	must(t, err)
	m.Limit(int64(total - free))
	_, err = Open(m, "cs", Options{})
	wantErr(t, err, ErrJournalBusy)
	m.Limit(0)
	s := opened(t, m, "cs", Options{})
	defer s.Close()
	must(t, s.Clear(idA, asLastResort(nobody)))
	wantBytes(t, s, idA, access, 0, pattern(1, bs))
}

func TestTheReplayRestoresAMalformedFile(t *testing.T) {
	for _, kind := range []string{"file deleted", "table truncated", "data truncated"} {
		t.Run(kind, func(t *testing.T) {
			s := opened(t, crashedWithRecord(t, kind), "cs", Options{})
			defer s.Close()
			if r := inventory(s)[idA]; r.State != InSync || r.Unverified != MachineDied {
				t.Errorf("%+v", r)
			}
			wantErr(t, s.Clear(idA, Clearing{Version: 1, Last: true, Member: nobody}), storeapi.ErrIO)
			must(t, s.Clear(idA, asLastResort(nobody)))
			wantBytes(t, s, idA, access, 0, pattern(1, bs))
			_, err := readAll(s, idA, access, bs, bs)
			wantErr(t, err, storeapi.ErrCorrupt{Block: 1})
		})
	}
}

func TestAChecksumOverAHoleIsUnprovenAfterAPowerFailure(t *testing.T) {
	p := newCrashedSite(t, true)
	p.damage("data page punched", 2, 3)
	wantErr(t, p.s.Clear(idA, asLastResort(nobody)), ErrUnproven)
}

func TestAStaleReplicaSuppliesBlocksDespiteItsHeaderAndSize(t *testing.T) {
	p := newDamageSite(t)
	must(t, p.s.Quarantine(idA))
	p.restart(false)
	p.damage("data truncated", 1, 1)
	p.damage("header sector zeroed", 1, 0)
	got, err := p.s.ReadLayer(idA, storeapi.Access{Layer: 1, Peer: true, Former: true}, 0, bs, make([]uint32, 1), nil)
	if err != nil || !slices.Equal(got, p.want[1][:bs]) {
		t.Errorf("the block is wrong: %v", err)
	}
}

func TestAReplicaWithoutALayerLeavesTheClearingToAnEqualOne(t *testing.T) {
	s, m := memStore(t)
	p := preparation(idA)
	p.Blocks = 2 * tablePage
	must(t, errors.Join(s.Prepare([]Preparation{p})...))
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	m.Restart(false)
	_ = s.Close()
	must(t, m.Remove(s.layerName(idA, 1)))
	_, err := malformedFile{s, chunk.Header{ID: idA, Layer: 1, Blocks: p.Blocks}}.restore()
	must(t, err)
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	asked := 0
	err = s.Clear(idA, Clearing{Version: 1, Member: func(_, _ uint32) Answer { asked++; return AnswerOf(chunk.Absent, nil) }})
	if !errors.Is(err, storeapi.ErrIO) || asked > 0 {
		t.Errorf("%v after %d requests", err, asked)
	}
}
