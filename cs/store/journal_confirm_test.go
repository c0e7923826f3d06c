package store

import (
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/disk/disktest"
	"pstorage/cs/journal"
)

func TestTheLastSyncIsConfirmedOnceTheJournalIsIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := disktest.NewMem(1)
		must(t, Create(m, "cs"))
		must(t, AddJournal(m, "cs", "ssd", journalSize))
		s := opened(t, m, "cs", Options{})
		prepared(t, s, idA)
		f, err := m.Open("ssd/" + journal.FileName)
		must(t, err)
		headers := func() string {
			p := make([]byte, 2*bs)
			_, err := f.ReadAt(p, 0)
			must(t, err)
			return string(p)
		}
		must(t, write(s, idA, access, 0, pattern(1, bs))) // its entry changes the header
		before, last := headers(), uint64(0)
		for i := range uint32(8) {
			last = s.journal.Head().Off
			must(t, write(s, idA, access, i*bs, pattern(1, bs)))
			must(t, s.Flush(7, 1))
			time.Sleep(confirmDelay * 2 / 3)
		}
		if headers() != before {
			t.Error("a header was written while the journal was busy")
		}
		time.Sleep(2 * confirmDelay)
		_, err = f.WriteAt(make([]byte, 2*bs), 2*bs+int64(last)) // no trace of the last record remains
		must(t, err)
		must(t, f.Sync())
		m.Restart(true)
		_ = s.Close()
		_, err = Open(m, "cs", Options{})
		wantErr(t, err, journal.ErrDamaged)
	})
}
