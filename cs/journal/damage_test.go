package journal

import (
	"errors"
	"slices"
	"testing"

	"pstorage/cs/disk/disktest"
	"pstorage/internal/damagetest"
)

// Record 1 was checkpointed, and 2 and 3 were synced. Record 4 shows that, and may itself be torn
// unless its sync was confirmed.
func TestADamagedJournalReplaysItsDurableRecordsOrFails(t *testing.T) {
	t.Run("busy", func(t *testing.T) { sweepJournal(t, false) })
	t.Run("idle", func(t *testing.T) { sweepJournal(t, true) })
}

func sweepJournal(t *testing.T, confirmed bool) {
	j, sent := begun(t, disktest.NewMem(1), Options{}), map[int]Record{}
	for n := 1; n <= 4; n++ {
		if n == 2 {
			must(t, j.setStart(j.Head()))
		}
		sent[n] = sample(n, 1)
		must(t, errors.Join(j.Append(sent[n]), j.Sync()))
	}
	if confirmed {
		must(t, j.Confirm())
	}
	good := make([]byte, ringOffset+testRing)
	_, err := j.f.ReadAt(good, 0)
	must(t, errors.Join(err, j.Close()))
	for damage, bad := range damagetest.Variants(good, sample(9, 1).Data, 1) {
		m := disktest.NewMem(1)
		must(t, m.MkdirAll("j"))
		f, err := m.Create("j/" + FileName)
		must(t, err)
		_, err = f.WriteAt(bad, 0)
		must(t, errors.Join(err, f.Close()))
		j, err := Open(m, "j", testID, 2, Options{})
		if err != nil && len(bad) < len(good) {
			continue
		}
		must(t, err)
		if _, err := j.Replay(func(*Record) error { return nil }); errors.Is(err, ErrDamaged) {
			continue
		}
		if got := replayed(t, j, sent); !(slices.Equal(got, []int{2, 3}) && j.Torn() && !confirmed) && !slices.Equal(got, []int{2, 3, 4}) {
			t.Errorf("after %s, the records %v are replayed", damage, got)
		}
	}
}

// The sync of a checkpoint also covers later records, so the flush that follows does not sync.
func TestRecordsThatACheckpointHasSyncedAreReportedForConfirmation(t *testing.T) {
	syncs := 0
	j := begun(t, disktest.NewMem(1), Options{Synced: func() { syncs++ }})
	sealed := j.Seal()
	must(t, errors.Join(j.Append(sample(1, 1)), j.Free(sealed), j.Sync()))
	if syncs == 0 && j.header.confirmed < j.Head().Seq {
		t.Error("a flushed record will not be confirmed")
	}
}
