package admin

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"pstorage/backup/stream"
	"pstorage/meta/metapb"
)

func TestASignalLeavesTheSnapshotOfWhatWasBegun(t *testing.T) {
	o := filepath.Join(t.TempDir(), "demo")
	mine, other := &metapb.Snapshot{Id: bytes.Repeat([]byte{1}, 16)}, &metapb.Snapshot{Id: bytes.Repeat([]byte{2}, 16)}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if resumable(stopped, mine, o) {
		t.Error("nothing was begun")
	}
	f, err := os.Create(o + partialSuffix)
	if err == nil {
		_, err = stream.NewWriter(f, stream.Header{Snapshot: contentsID(mine), Size: 1 << 20})
	}
	if err = errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	if !resumable(stopped, mine, o) || resumable(stopped, other, o) || resumable(t.Context(), mine, o) || resumable(stopped, mine, "") {
		t.Error("want it kept after a signal, for what is in the file alone")
	}
}

// Otherwise the next run of the same command would fail, and the disk would stay full.
func TestWhatAFailedExportHasWrittenGoesWithItsSnapshot(t *testing.T) {
	mine, other := &metapb.Snapshot{Id: bytes.Repeat([]byte{1}, 16)}, &metapb.Snapshot{Id: bytes.Repeat([]byte{2}, 16)}
	for _, c := range []struct {
		what        string
		of          *metapb.Snapshot
		err, inDrop error
		stays       bool
	}{
		{"a full disk", mine, syscall.ENOSPC, nil, false},
		{"the snapshot stays", mine, syscall.ENOSPC, errors.New("no leader"), true},
		{"a whole export without its name", mine, Errorf(Exists, "already exists"), nil, true},
		{"another's file", other, syscall.ENOSPC, nil, true},
	} {
		output := filepath.Join(t.TempDir(), "demo")
		f, err := os.Create(output + partialSuffix)
		if err == nil {
			_, err = stream.NewWriter(f, stream.Header{Snapshot: contentsID(mine), Size: 1 << 20})
		}
		if err = errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		if err := abandonExport(c.of, func() error { return c.inDrop }, output, c.err); !errors.Is(err, c.err) || !errors.Is(err, c.inDrop) && c.inDrop != nil {
			t.Errorf("%s: %v", c.what, err)
		}
		if _, err := os.Stat(output + partialSuffix); (err == nil) != c.stays {
			t.Errorf("%s: %v", c.what, err)
		}
	}
}
