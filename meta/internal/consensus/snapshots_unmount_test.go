package consensus

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"pstorage/internal/opendir"
)

// A rename stands for a lazy unmount, after which the path leads to an empty directory.
func TestNoSnapshotGoesToABareMountPoint(t *testing.T) {
	dir := t.TempDir()
	s, err := OpenSnapshots(dir, hclog.NewNullLogger())
	if err := errors.Join(err, os.Rename(dir, filepath.Join(t.TempDir(), "disk")), os.Mkdir(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{}, 1, nil); !errors.Is(err, opendir.ErrMoved) {
		t.Errorf("got %v", err)
	}
}
