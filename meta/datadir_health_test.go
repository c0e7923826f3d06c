package meta

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"pstorage/internal/diskprobe"
)

// It would otherwise acknowledge changes that it cannot read after a restart.
func TestAServerWhoseLogHasVanishedStops(t *testing.T) {
	dir := create(t)
	s, err := Start(within(t), Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	leads(t, s)
	if err := os.Remove(filepath.Join(dir, raftFile)); err != nil {
		t.Error(err)
	}
	s.probe.ProbeNow()
	select {
	case <-s.Failed():
	case <-within(t).Done():
	}
	if err := s.Close(); !errors.Is(err, diskprobe.ErrVanished) {
		t.Errorf("got %v, want ErrVanished", err)
	}
}
