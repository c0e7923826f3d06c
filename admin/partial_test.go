package admin

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"pstorage/backup/stream"
)

func TestAnIncompleteFileIsOneCommands(t *testing.T) {
	name := filepath.Join(t.TempDir(), "x.partial")
	f, err := claimPartial(name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := claimPartial(name); !isConflict(err) {
		t.Error("twice:", err)
	}
	if err := removeAbandoned(name); !errors.Is(err, errClaimed) || !isStill(name, f) {
		t.Error("it was removed from under its command:", err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if f, err = claimPartial(name); err != nil {
		t.Error("what nobody is at any more:", err)
	}
	f.Close()
	if err := removeAbandoned(name); err != nil || isStill(name, f) {
		t.Error("it is left:", err)
	}
}

// failingFile is a file on a disk that fails, and reports that only once, as disks do.
type failingFile struct {
	*os.File
	err error
}

func (f *failingFile) Sync() (err error) {
	err, f.err = f.err, nil
	return err
}

// A second sync would find all data in memory, and report success.
func TestAnExportThatDidNotReachTheDiskStartsOver(t *testing.T) {
	name := filepath.Join(t.TempDir(), "demo")
	f, err := os.Create(name + partialSuffix)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	h := stream.Header{Snapshot: stream.ID{1}, Size: 1 << 20}
	w, err := stream.NewWriter(f, h)
	if err == nil {
		err = errors.Join(w.Data(4096, make([]byte, 4096)), w.End())
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := completeFile(&failingFile{f, syscall.EIO}, name); !errors.Is(err, syscall.EIO) {
		t.Error(err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		t.Fatal(err)
	}
	if w, done, err := stream.Resume(f, h); done || err != nil || w.Next() != 0 {
		t.Errorf("what the disk may not have is taken for done: %v, %v", done, err)
	}
	if _, err := os.Stat(name); !errors.Is(err, os.ErrNotExist) {
		t.Error("it has its name:", err)
	}
}

func TestPublishingReplacesNoFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "there")
	if err := publishFile(openWith(t, file, "x"), file+"2"); err != nil {
		t.Fatal(err)
	}
	if err := publishFile(openWith(t, file, "y"), file+"2"); !isConflict(err) {
		t.Error(err)
	}
	if got, err := os.ReadFile(file + "2"); err != nil || string(got) != "x" {
		t.Errorf("%q, %v", got, err)
	}
}

func openWith(t *testing.T, name, content string) *os.File {
	f, err := os.Create(name)
	if err == nil {
		t.Cleanup(func() { f.Close() })
		_, err = f.WriteString(content)
	}
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// A rename of the directory stands for an unmount, which uncovers what an earlier command has left.
func TestOnlyTheFileThatWasWrittenGetsTheName(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "disk.raw")
	err := (&conversion{transfer: &transfer{}}).newImage(name, func(f *os.File) error {
		err := errors.Join(os.Rename(dir, filepath.Join(t.TempDir(), "share")), os.Mkdir(dir, 0o700))
		openWith(t, name+partialSuffix, "stale")
		return err
	})
	if _, statErr := os.Stat(name); err == nil || statErr == nil {
		t.Errorf("another file was published: %v", err)
	}
}
