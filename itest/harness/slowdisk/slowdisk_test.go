package slowdisk

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	if IsServer() {
		os.Exit(Serve())
	}
	os.Exit(m.Run())
}

func TestOrderAndDurationOfRequests(t *testing.T) {
	const ms = int64(bytesPerSecond / 1000) // the bytes that pass the head in a millisecond
	d := &drive{writing: true, queue: []request{
		{id: 1, write: true, offset: 0, length: ms},
		{id: 2, write: true, offset: ms, length: ms},     // sequential
		{id: 3, write: true, offset: 4 * ms, length: ms}, // after a short gap
		{id: 4, write: true, offset: 1 << 30, length: ms},
		{id: 5, write: true, offset: 2 << 30, length: ms},
		{id: 6, offset: 3 << 30, length: ms},
	}}
	d.slow.Store(true)
	for _, want := range []struct {
		id uint64
		ms time.Duration
	}{{1, 1}, {2, 2}, {3, 5}, {6, 14}, {4, 23}, {5, 32}} {
		r, done := d.next()
		if at := done.Sub(time.Time{}).Round(time.Millisecond); r.id != want.id || at != want.ms*time.Millisecond {
			t.Fatalf("request %d completes at %v, want request %d at %d ms", r.id, at, want.id, want.ms)
		}
	}
}

func TestADiskStoresDataAndLeavesNothingBehind(t *testing.T) {
	d, err := New()
	if errors.Is(err, ErrUnable) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	path, data := filepath.Join(d.Dir, "file"), bytes.Repeat([]byte("0123456"), 1<<20)
	if err := errors.Join(os.WriteFile(path, data, 0o600), d.SetSlow(true), d.HoldWrites()); err != nil {
		t.Error(err)
	}
	if got, err := run("dd", "if="+path, "iflag=direct", "bs=1M", "status=none"); err != nil || got != string(data) {
		t.Errorf("read %d bytes from the device that differ from the %d written: %v", len(got), len(data), err)
	}
	other := exec.CommandContext(t.Context(), "sleep", "infinity") // Its namespace has a copy of the mount.
	other.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if err := other.Start(); err != nil {
		t.Error(err)
	}
	t.Cleanup(func() { _ = other.Wait() })
	if err := d.Close(); err != nil { // The file system is still frozen.
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Dir(d.Dir)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the disk's directory remains: %v", err)
	}
}
