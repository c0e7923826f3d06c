package admin

import (
	"slices"
	"testing"
	"time"

	"pstorage/backup/repo"
	"pstorage/meta/metapb"
)

func TestVerdictsOnRecordedBackups(t *testing.T) {
	id := func(n byte) string { return repo.ID{n}.String() }
	newer := &repo.Backup{ID: repo.ID{9}, Volume: "expired", Created: time.Unix(2, 0)}
	c := newBackupCensus(repo.CheckResult{Intact: []*repo.Backup{{ID: repo.ID{1}}, {ID: repo.ID{3}}, newer}, Damaged: []*repo.Backup{{ID: repo.ID{4}}}},
		[]repo.ID{{5}, {6}})
	recorded := []*metapb.RecordedBackup{
		{Id: id(1), Volume: "d/"}, {Id: id(2), Volume: "d/f", Schedule: 1, Directory: &metapb.RecordedBackup{Id: id(1)}},
		{Id: id(3), Previous: id(5)}, {Id: id(4)}, {Id: id(5), Volume: "expired", TimeUnix: 1}, {Id: id(6), Volume: "deleted"},
	}
	var got []string
	for _, v := range c.verdicts(recorded, func(*metapb.RecordedBackup) bool { return false }) {
		got = append(got, v.Id[1:2]+v.Damage)
	}
	want := []string{"6" + missingBackup, "4" + damagedBackup, "2" + missingBackup, "1" + damagedFileBackup, "3"}
	if !slices.Equal(got, want) || len(c.vanished) != 1 {
		t.Errorf("got %q and %q, want %q", got, c.vanished, want)
	}
	if c.findings(recorded).Vanished || !c.findings([]*metapb.RecordedBackup{{Previous: id(7)}}).Vanished {
		t.Error("an earlier backup has vanished only if it is not in the trash")
	}
	if f := newBackupCensus(repo.CheckResult{Marked: 2}, nil).findings(nil); f.Problem != "2 packs had to be replaced" {
		t.Errorf("healed damage is reported as %v", f)
	}
}
