package image

import (
	"bytes"
	"errors"
	"strings"
	"syscall"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/disk/disktest"
)

// fullFile has no space for writes while full is set.
type fullFile struct {
	File
	full bool
}

func (f *fullFile) WriteAt(p []byte, offset int64) (int, error) {
	if f.full {
		return 0, syscall.ENOSPC
	}
	return f.File.WriteAt(p, offset)
}

func TestAFlushWithoutSpaceForTheTableCanBeRepeated(t *testing.T) {
	m, data := disktest.NewMem(1), blocktest.Bytes(1, block.Size)
	create(t, m, "a", Geometry{Version: 2, Size: 1 << 20, Cluster: testCluster})
	file := &fullFile{File: openFiles(t, m, "a")[0]}
	d, err := Open([]File{file}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	blocktest.Must(t, d, blocktest.Write(0, data))
	file.full = true
	for range 2 {
		if err := d.Flush(); !errors.Is(err, block.ErrNoSpace) || strings.Contains(err.Error(), "cluster") {
			t.Fatalf("a flush without space: %v", err)
		}
	}
	file.full = false
	if err := d.Flush(); err != nil {
		t.Fatalf("a flush with space: %v", err)
	}
	stored, read := open(t, m, Options{ReadOnly: true}, "a"), blocktest.Read(0, block.Size)
	defer stored.Close()
	if blocktest.Must(t, stored, read); !bytes.Equal(read.Data, data) {
		t.Error("the table in the file lacks the flushed write")
	}
}

func TestAFullFileSystemIsNotCalledACluster(t *testing.T) {
	if err := deviceError(syscall.ENOSPC); !errors.Is(err, block.ErrNoSpace) || err.Error() != syscall.ENOSPC.Error() {
		t.Error(err)
	}
}
