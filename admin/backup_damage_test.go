package admin_test

import (
	"slices"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/backup/retention"
	"pstorage/blockstore/blocktest"
)

// lose deletes the objects below a prefix whose keys contain the ID of a backup.
func (s *hookedStore) lose(t *testing.T, prefix, backup string) {
	for info, err := range s.List(t.Context(), prefix) {
		if strings.Contains(ok(info, err).Key, backup) {
			check(s.Delete(t.Context(), info.Key))
		}
	}
}

func expiredNames(t *testing.T, r *admin.Repository) []string {
	plan := ok(r.PlanRetention(t.Context(), admin.RetentionOptions{Policy: retention.Policy{Last: 1}}))
	return views.Map(plan.Backups(), views.Backup.At)
}

func TestADamagedBackupDoesNotExpireAnIntactOne(t *testing.T) {
	_, c := withVolume(t, 1)
	r, store := newRepository(t)
	var made []views.Backup
	for seed := range uint64(3) {
		writeBlock(t, c, "demo", 0, seed)
		made = append(made, backUp(t, c, r, "demo"))
	}
	store.lose(t, "packs/", made[2].ID)
	if got := expiredNames(t, r); !slices.Equal(got, []string{made[0].At()}) {
		t.Errorf("%v expired among %+v", got, made)
	}
}

func TestADirectoryThatLacksAFileIsDamagedAndExpiresNoOtherBackup(t *testing.T) {
	t.Parallel()
	cluster, m := startMounted(t)
	r, store := newRepository(t)
	m.mkdir("ct")
	m.put("ct/image ", blocktest.Bytes(1, largeFile))
	m.put("ct/other", blocktest.Bytes(2, largeFile))
	first, second := backUpDirectory(t, cluster.Admin, r, "ct"), backUpDirectory(t, cluster.Admin, r, "ct")
	store.lose(t, "backups/", ok(r.Backups(t.Context(), "ct/image "))[1].ID)

	if damaged := ok(r.Check(t.Context(), repo.CheckOptions{})).Damaged; len(damaged) != 1 || damaged[0].At() != second {
		t.Errorf("damaged: %+v", damaged)
	}
	if got := expiredNames(t, r); len(got) > 0 {
		t.Errorf("%v expired", got)
	}
	restoreTo(t, cluster.Admin, r, first, "copy")
	m.wantTree("copy", m.tree("ct"))
}
