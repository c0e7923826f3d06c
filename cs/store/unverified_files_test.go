package store

import (
	"fmt"
	"strings"
	"testing"

	"pstorage/cs/chunk"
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
		how.Behind = []Other{func(_, _ uint32) []byte { return []byte{} }}
		wantErr(t, p.s.Clear(idA, how), ErrNoAnswer)
	}
}

func TestTheReplayRestoresAMalformedFile(t *testing.T) {
	for _, kind := range []string{"file deleted", "table truncated", "data truncated"} {
		t.Run(kind, func(t *testing.T) {
			s, m := journaledStore(t, journalSize, Options{}, idA)
			must(t, write(s, idA, access, bs, pattern(2, bs)))
			must(t, s.Flush(7, 1))
			s = cut(t, m, s, 1) // so that the file is not provisional, and the journal is empty
			must(t, write(s, idA, access, 0, pattern(1, bs)))
			must(t, s.Flush(7, 1))
			m.Restart(false)
			_ = s.Close()
			must(t, chunkdamage.Named(kind).Apply(m, s.layerName(idA, 1), 0))
			s = opened(t, m, "cs", Options{})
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
