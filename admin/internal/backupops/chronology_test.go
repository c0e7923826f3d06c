package backupops

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/admin/views"
	"pstorage/backup/objects/objectstest"
	"pstorage/backup/repo"
)

// inDirectory describes a volume in the directory /d.
func inDirectory(volume, directory string) Metadata {
	return Metadata{UUID: volume, Directories: []DirectoryRecord{{Path: "/d", UUID: directory}}}
}

func TestAWrongClockGivesNoNameToItsFormerOwner(t *testing.T) {
	exported := func(id string) Metadata { return Metadata{UUID: id, Exports: []ExportRecord{{Name: "e"}}} }
	served := func(id string) Metadata {
		return Metadata{UUID: id, Target: &TargetRecord{IQN: sharedIQN, LUNs: []LUNRecord{{Path: "/" + id, UUID: id}}}}
	}
	chosen := func(p *RestoreAllPlan) string {
		return strings.Join(views.Map(p.Chosen, func(b *repo.Backup) string { return b.Volume + volumeUUID(b) }), " ")
	}
	for name, c := range map[string]struct {
		oldName, newName string
		old, new         Metadata
		got              func(*RestoreAllPlan) string
		want             string
		refusesIfBehind  bool
	}{
		"directory with one name in it": {"d/v", "d/v", inDirectory("a", "2"), inDirectory("b", "1"), chosen, "d/vb", false},
		"new directory":                 {"d/x", "d/y", inDirectory("a", "1"), inDirectory("b", "2"), chosen, "d/yb", false},
		"renamed directory":             {"d/x", "d/y", inDirectory("a", "2"), inDirectory("b", "1"), chosen, "d/yb", true},
		"volume, then directory":        {"d", "d/y", Metadata{UUID: "a"}, inDirectory("b", "1"), chosen, "d/yb", true},
		"directory, then volume":        {"d/x", "d", inDirectory("a", "1"), Metadata{UUID: "b"}, chosen, "db", true},
		"export":                        {"a", "b", exported("a"), exported("b"), func(p *RestoreAllPlan) string { return p.Exports["e"] }, "b", true},
		"LUN":                           {"a", "b", served("a"), served("b"), func(p *RestoreAllPlan) string { return p.Targets[sharedIQN].LUNs[0].UUID }, "b", true},
	} {
		for clock, skews := range map[string][2]time.Duration{"right": {}, "ahead": {clockError, 0}, "behind": {0, -clockError}} {
			t.Run(name+"/"+clock, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := newWorld(t)
					w.storeSkewed(skews[0], c.oldName, c.old)
					last := w.storeSkewed(skews[1], c.newName, c.new)
					time.Sleep(2 * clockError) // no date is in the future any more
					p, err := w.PlanRestoreAll(t.Context(), "", false)
					if clock == "behind" && c.refusesIfBehind {
						if !errors.Is(err, ErrInvalid) || !strings.Contains(fmt.Sprint(err), Name(last)) {
							t.Errorf("want a refusal, got %v", err)
						}
					} else if w.must(err); c.got(p) != c.want {
						t.Errorf("got %q, want %q", c.got(p), c.want)
					}
				})
			})
		}
	}
}

func TestTheTimesOfACopiedRepositoryAreNoEvidence(t *testing.T) {
	backup := func(name string, sequence uint64, created, stored int64, group byte) *repo.Backup {
		return &repo.Backup{Volume: name, Created: time.Unix(created, 0), Group: repo.ID{group},
			Sequence: sequence, Stored: time.Unix(1e7+stored, 0)}
	}
	first, second, other := backup("a", 1, 10, 3, 1), backup("a", 2, 20, 2, 2), backup("b", 1, 30, 1, 3)
	misdated := backup("c", 1, 5, 4, 2)
	c := newChronology([]*repo.Backup{first, second, other, misdated}, time.Time{})
	for hint, want := range map[int]bool{1: true, 0: true, -1: false} {
		if order, certain := c.compare(other, second, hint); order <= 0 || certain != want {
			t.Errorf("hint %d: order %d, certain: %v", hint, order, certain)
		}
	}
	if order, certain := c.compare(misdated, first, 0); order <= 0 || !certain {
		t.Errorf("by the sequence numbers of a group: order %d, certain: %v", order, certain)
	}
}

func TestARepositoryThatIsYoungerThanItsBackupsIsACopy(t *testing.T) {
	for age, want := range map[time.Duration]error{0: ErrInvalid, 48 * time.Hour: nil} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorldIn(t, objectstest.NewMemory())
			w.storeSkewed(-age, "b", Metadata{UUID: "b", Exports: []ExportRecord{{Name: "e"}}})
			w.storeSkewed(-age-3*time.Hour, "a", Metadata{UUID: "a", Exports: []ExportRecord{{Name: "e"}}}) // it was copied last
			if p, err := w.PlanRestoreAll(t.Context(), "", false); !errors.Is(err, want) || err == nil && p.Exports["e"] != "b" {
				t.Errorf("copied after %v: %v", age, err)
			}
		})
	}
}

func TestAnOldSnapshotShowsThatAVolumeWasRenamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		newest := w.storeSkewed(0, "k", Metadata{UUID: "x", Layer: 2})
		w.storeSkewed(0, "k", Metadata{UUID: "y"})
		w.storeSkewed(-24*time.Hour, "k_old", Metadata{UUID: "x", Layer: 1, Existing: true})
		p, err := w.PlanRestoreAll(t.Context(), "", false)
		w.must(err)
		if got := views.Map(p.Chosen, w.NewRecovery(nil, p, nil, false).Destination); fmt.Sprint(got) != "[k "+displacedName(newest)+"]" {
			t.Errorf("restores %q", got)
		}
		if got := fmt.Sprint(p.Warnings); !strings.Contains(got, Name(newest)+" was later renamed to k_old") || strings.Count(got, "renamed to") != 1 {
			t.Errorf("warns of %s", got)
		}
	})
}

func TestTheIDOfAListingChoosesBetweenDirectories(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.storeSkewed(0, "d/x", inDirectory("a", "2"))
		entries, err := encodeListing([]Entry{{Path: ".", Type: typeDirectory}})
		w.must(err)
		listing := w.store(repo.Description{Volume: "d/"}, Metadata{Version: listingVersion, ClusterID: "c", UUID: "1", Directory: true}, entries)
		if _, err := w.PlanRestorePath(t.Context(), "d/", ""); !errors.Is(err, ErrInvalid) {
			t.Errorf("by name: %v", err)
		}
		if p, err := w.PlanRestorePath(t.Context(), Name(listing), ""); err != nil || len(p.Chosen) != 1 || p.Chosen[0].ID != listing.ID {
			t.Errorf("by ID: %+v, %v", p, err)
		}
	})
}
