package repo

import (
	"fmt"
	"testing"

	"pstorage/backup/objects"
	"pstorage/itest/harness/effort"
)

func (f fixture) lose(id packID) { f.ok(f.memory.Delete(f.t.Context(), id.key())) }

// readOnly returns the repository as credentials without write access see it.
func (f fixture) readOnly() *Repository {
	return f.through(func(method, _ string, send func() error) error {
		if method == "put" || method == "delete" {
			return objects.ErrDenied
		}
		return send()
	})
}

func TestABackupNeverInheritsALostPack(t *testing.T) {
	effort.Slow(t)
	for what, next := range map[string]func(f fixture, base saved) saved{
		"unchanged": func(f fixture, base saved) saved { return f.save("vm", base.image, base) },
		"another leaf": func(f fixture, base saved) saved {
			return f.save("vm", base.image.with(5*fanout*pagesPerBlock, 7), base)
		},
		"without a base": func(f fixture, base saved) saved { return f.save("vm", base.image, saved{}) },
		"a clone":        func(f fixture, base saved) saved { return f.save("clone", base.image, saved{}) },
	} {
		for pack := range uint32(3) {
			t.Run(fmt.Sprint(what, pack), func(t *testing.T) {
				f := newFixture(t)
				first := f.save("vm", newImage(tebibyte, 0, 1, 2, 3, 4, fanout, fanout+1), saved{})
				second := f.save("vm", first.image.with(pagesPerBlock, 99), first)
				if id := (packID{first.ID, pack}); pack == 1 {
					f.alter(id.key(), func(p []byte) []byte { return p[:len(p)/2] })
				} else {
					f.lose(id)
				}
				f.restores(next(f, second))
			})
		}
	}
}

func TestALostPackIsFoundBeyondTheFirstPageOfPacks(t *testing.T) {
	f := newFixture(t)
	for n := range uint32(sampleSize + 1) { // these sort first
		f.memory.Replace(packID{number: n}.key(), nil)
	}
	first := f.save("vm", newImage(tebibyte, firstBlocks(blocksPerListing+1)...), saved{})
	second := f.save("vm", first.image.with(0, 99), first)
	f.lose(packID{first.ID, 3})
	f.restores(f.save("vm", second.image, second))
}

func TestARestoreThatMeetsDamageHasAllOfItHealed(t *testing.T) {
	f := newFixture(t)
	s := f.save("vm", newImage(tebibyte, firstBlocks(9)...), saved{})
	f.alter(packID{s.ID, 0}.key(), flipFirst)
	f.alter(packID{s.ID, 2}.key(), flipFirst)
	f.fails(restore(t.Context(), f.readOnly(), s), ErrDamaged)
	f.fails(restore(t.Context(), f.Repository, s), ErrDamaged)
	if result := f.check(0); len(result.Damaged) != 1 {
		t.Errorf("a check of the structure must read the marked pack: %+v", result)
	}
	f.restores(f.save("vm", s.image, s))
}

func TestAPruneReportsAMissingPack(t *testing.T) {
	f := newFixture(t)
	s := f.save("vm", newImage(tebibyte, 0, 1, 2), saved{})
	f.save("other", newImage(tebibyte, 9), saved{})
	f.lose(packID{s.ID, 0})
	for want, o := range []PruneOptions{{DryRun: true}, {}} {
		result := f.prune(o)
		if marks, _ := f.objects(damagedDir); result.Damaged != 1 || len(marks) != want {
			t.Errorf("%+v: %+v, marks %v", o, result, marks)
		}
	}
}
