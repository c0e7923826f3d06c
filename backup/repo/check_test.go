package repo

import (
	"errors"
	"strings"
	"testing"

	"pstorage/itest/harness/effort"
)

func TestEveryKindOfDamageIsFoundAndHealed(t *testing.T) {
	effort.Slow(t)
	damages := map[string]func(f fixture, key string){
		"altered":   func(f fixture, key string) { f.alter(key, flipFirst) },
		"truncated": func(f fixture, key string) { f.alter(key, func(p []byte) []byte { return p[:len(p)/2] }) },
		"emptied":   func(f fixture, key string) { f.memory.Replace(key, nil) },
		"deleted":   func(f fixture, key string) { f.ok(f.memory.Delete(f.t.Context(), key)) },
		"swapped": func(f fixture, key string) {
			others, _ := f.objects(packsDir + f.save("third", newImage(tebibyte, 70, 71, 72), saved{}).ID.String())
			f.alter(others[0], func(p []byte) []byte { f.memory.Replace(key, p); return p })
		},
	}
	for what, damage := range damages {
		for number, contents := range []string{"blocks", "tree"} {
			t.Run(what+" "+contents, func(t *testing.T) {
				f := newFixture(t)
				s := f.save("vm", newImage(tebibyte, 0, 1, 2), saved{})
				other := f.save("other", newImage(tebibyte, 9), saved{})
				damage(f, packID{s.ID, uint32(number)}.key())
				f.fails(restore(t.Context(), f.Repository, s), ErrDamaged)
				if result := f.check(0); what != "altered" && what != "swapped" && len(result.Damaged) != 1 {
					t.Errorf("without reading the data: %+v", result)
				}
				result := f.check(1)
				if len(result.Problems) != 1 || len(result.Damaged) != 1 || result.Damaged[0].ID != s.ID || !result.Recorded {
					t.Fatalf("%+v", result)
				}
				healed := f.save("vm", s.image, s)
				next := f.save("vm", s.image.with(1, 5), healed)
				if f.restores(healed, next, other); next.Stats.Read != BlockSize {
					t.Errorf("the backup after the repair read %d bytes", next.Stats.Read)
				}
				f.delete(s)
				f.prune(PruneOptions{})
				if marks, _ := f.objects(damagedDir); len(marks) > 0 {
					t.Errorf("marks remain: %v", marks)
				}
				f.isHealthy()
			})
		}
	}
}

func TestABackupSurvivesAnUnreadableBaseWithoutACheck(t *testing.T) {
	f := newFixture(t)
	s := f.save("vm", newImage(tebibyte, 0, 1, 2), saved{})
	f.alter(packID{s.ID, 1}.key(), flipFirst)
	f.restores(f.save("vm", s.image.with(1, 5), s))
	before := f.packBytes()
	if _, err := f.Prune(t.Context(), PruneOptions{}); !errors.Is(err, ErrDamaged) || f.packBytes() != before {
		t.Errorf("a prune with an unreadable tree: %v", err)
	}
}

func TestADamagedManifestIsListedAndCanBeDeleted(t *testing.T) {
	f := newFixture(t)
	old, recent := twoGenerations(f)
	f.alter(old.key(), func(p []byte) []byte { f.memory.Replace(recent.key(), p); return p })
	all, err := f.All(t.Context())
	if f.ok(err); len(all) != 2 || all[0].ID != recent.ID || all[0].Volume != "vm" || all[1].Err != nil {
		t.Fatalf("%+v", all)
	}
	f.fails(all[0].Err, ErrDamaged)
	f.fails(restore(t.Context(), f.Repository, saved{all[0], recent.image}), ErrDamaged)
	if result := f.check(0); len(result.Damaged) != 1 || len(result.Problems) != 1 {
		t.Errorf("%+v", result)
	}
	if _, err = f.Prune(t.Context(), PruneOptions{}); err == nil || !strings.Contains(err.Error(), recent.ID.String()) {
		t.Errorf("prune: %v", err)
	}
	f.ok(f.Delete(t.Context(), all[0]))
	f.prune(PruneOptions{})
	f.restores(old)
}

func TestASampleReadsItsShare(t *testing.T) {
	f := newFixture(t)
	f.save("vm", newImage(tebibyte, firstBlocks(21)...), saved{})
	if result := f.check(0.25); result.Packs != 8 || result.PacksRead != 2 {
		t.Errorf("%+v", result)
	}
}

func TestACheckCreatesNoRepositoryInAnEmptyStore(t *testing.T) {
	f := newFixture(t)
	f.unmount()
	_, err := f.Check(t.Context(), CheckOptions{})
	f.fails(err, ErrNoRepository)
	if keys, _ := f.objects(""); len(keys) > 0 {
		t.Errorf("the check wrote %q", keys)
	}
}

// unmount leaves the store as empty as a bare mount point.
func (f fixture) unmount() {
	keys, _ := f.objects("")
	for _, dir := range rootDirs {
		keys = append(keys, dir+endName)
	}
	for _, key := range keys {
		f.ok(f.memory.Delete(f.t.Context(), key))
	}
}

func TestABackupReportsThatItsRepositoryHasVanished(t *testing.T) {
	f := newFixture(t)
	f.unmount()
	_, err := (&creation{reader: f.newReader()}).commit(t.Context(), ref{})
	f.fails(err, ErrNoRepository)
}
