package journal

import (
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/disk/disktest"
)

// The rest of the ring is given out as a checkpoint proceeds, so no writer has to wait for its end.
func TestRoomIsGivenOutAsACheckpointProceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := disktest.NewMem(1)
		if err := Create(m, "j", ID{1}, minRing, 1); err != nil {
			t.Fatal(err)
		}
		j, err := Open(m, "j", ID{1}, 1, Options{})
		if err == nil {
			_, err = j.Replay(func(*Record) error { return nil })
		}
		if err == nil {
			err = j.Begin()
		}
		if err != nil {
			t.Fatal(err)
		}
		defer j.Close()
		half := j.capacity() / 2
		if err := j.Reserve(half); err != nil {
			t.Fatal(err)
		}
		j.Proceeds(0, 3)
		given := make(chan error, 2)
		go func() { given <- j.Reserve(half / 2) }()
		synctest.Wait()
		if len(given) > 0 {
			t.Error("half of what is left was given out before a file was durable")
		}
		j.Proceeds(1, 3)
		synctest.Wait()
		if len(given) == 0 {
			t.Error("it waits for the whole checkpoint")
		}
		go func() { given <- j.Reserve(half / 4) }()
		synctest.Wait()
		if len(given) > 1 {
			t.Error("more was given out than the checkpoint has earned")
		}
		time.Sleep(2 * patience)
		synctest.Wait()
		if len(given) < 2 {
			t.Error("it waits long though there is room")
		}
		j.Proceeds(0, 0)
	})
}
