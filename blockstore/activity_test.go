package blockstore

import (
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/metapb"
)

// Renewals say what the users of a volume did, and nothing of one that was idle for 20 s.
func TestRenewalsSayWhatWasDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.open(t, OpenOptions{})
		defer k.end(v)
		said := func() (all, held *metapb.IO) {
			k.meta.mu.Lock()
			defer k.meta.mu.Unlock()
			return k.meta.renewal.GetIo(), k.meta.renewal.GetHeld()[0].GetIo()
		}
		time.Sleep(21*time.Second + 250*time.Millisecond) // no write coincides with a renewal
		for i := range 40 {                               // two writes a second, and a flush after each
			if write(v, int64(i)*4096, 1) != nil || flush(v) != nil {
				t.Fatal("not written")
			}
			time.Sleep(500 * time.Millisecond)
		}
		time.Sleep(100 * time.Millisecond)
		all, held := said()
		if held.GetWrites() < 1.9 || held.GetWrites() > 2.1 || held.GetFlushes() != held.GetWrites() ||
			held.GetReads() != 0 || held.GetWriteBytes() != uint64(held.GetWrites()*4096) {
			t.Errorf("of the volume: %v", held)
		}
		if all.GetWrites() != held.GetWrites() {
			t.Errorf("altogether: %v", all)
		}
		time.Sleep(22 * time.Second)
		if all, held = said(); all == nil || all.Writes != 0 || held != nil {
			t.Errorf("after 20 s without requests: %v, %v", all, held)
		}
	})
}
