package backupops

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/backup/retention"
)

const clockError = 40 * 24 * time.Hour

// storeSkewed writes a backup of a cluster whose clock is wrong by skew, and lets an hour pass.
func (w *world) storeSkewed(skew time.Duration, name string, m Metadata) *repo.Backup {
	m.Version, m.ClusterID, m.Directory = listingVersion, "c", IsListing(name)
	d := repo.Description{Volume: name, Created: time.Now().Add(skew), Group: repo.ID(w.newUUID()), GroupSize: 1}
	d.Metadata, _ = json.Marshal(m)
	b, err := w.Repo.Create(w.t.Context(), repo.Source{Description: d, Device: bytesDevice(nil)})
	w.must(err)
	time.Sleep(time.Hour)
	return b
}

func (w *world) wantChosen(want *repo.Backup) (warnings string) {
	w.t.Helper()
	p, err := w.PlanRestoreAll(w.t.Context(), "", false)
	if w.must(err); len(p.Chosen) != 1 || p.Chosen[0].ID != want.ID {
		w.t.Errorf("chosen are %v, want %s", views.Map(p.Chosen, Name), Name(want))
	}
	return fmt.Sprint(p.Warnings)
}

func TestLayersOrderTheBackupsOfARenamedVolume(t *testing.T) {
	for name, c := range map[string]struct {
		oldSkew, newSkew time.Duration
		layer            uint32
		generation       uint64
	}{
		"the clock was ahead":           {oldSkew: clockError, layer: 6},
		"the clock is behind":           {newSkew: -clockError, layer: 6},
		"mds-recover has reset a layer": {layer: 2, generation: 1},
		"that of 0.4 has reset a layer": {layer: 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				id := w.newUUID().String()
				w.storeSkewed(c.oldSkew, "old", Metadata{UUID: id, File: 16, Layer: 5})
				want := w.storeSkewed(c.newSkew, "new", Metadata{UUID: id, File: 16, Layer: c.layer, DataGeneration: c.generation})
				time.Sleep(2 * clockError) // no date is in the future any more
				w.wantChosen(want)
				if b, err := w.Find(t.Context(), "@"+id, ""); err != nil || b.ID != want.ID {
					t.Errorf("the UUID selects %+v: %v", b, err)
				}
			})
		})
	}
}

// The mds-recover of 0.4 keeps the generation.
func TestTheLatestBackupIsChosenAfterLayersWereReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		id := w.newUUID().String()
		w.storeSkewed(0, "db", Metadata{UUID: id, File: 16, Layer: 5})
		want := w.storeSkewed(0, "db", Metadata{UUID: id, File: 16, Layer: 2})
		w.wantChosen(want)
		if b, err := w.Find(t.Context(), "db", ""); err != nil || b.ID != want.ID {
			t.Errorf("the name selects %+v: %v", b, err)
		}
	})
}

func TestADateInTheFutureDoesNotReturnADirectoryToItsFormerTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.storeSkewed(clockError, "d/a", Metadata{UUID: "a", Directories: []DirectoryRecord{{Path: "/d", UUID: "1"}}})
		want := w.storeSkewed(0, "d/b", Metadata{UUID: "b", Directories: []DirectoryRecord{{Path: "/d", UUID: "2"}}})
		if warnings := w.wantChosen(want); !strings.Contains(warnings, "d/a are dated in the future") {
			t.Error(warnings)
		}
	})
}

func TestAWrongDateDoesNotExpireTheFilesOfARunningBackup(t *testing.T) {
	for _, skews := range [][2]time.Duration{{clockError, 0}, {0, -clockError}} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			w.storeSkewed(skews[0], "ct/", Metadata{UUID: "d"})
			w.storeSkewed(skews[0], "ct/f", Metadata{UUID: "f", IsFile: true, PartOf: "ct/"})
			w.storeSkewed(skews[1], "ct/f", Metadata{UUID: "f", IsFile: true, PartOf: "ct/"})
			all, err := w.Inventory(t.Context())
			w.must(err)
			if expired := all.expired(RetentionOptions{Policy: retention.Policy{Daily: 7}}); len(expired) > 0 {
				t.Errorf("clock errors %v: %v expire", skews, views.Map(expired, Name))
			}
		})
	}
}
