//go:build e2e

package failures

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/workload"
)

// The metadata and the chunks share the disk, and the other program keeps taking what is released.
func TestDiscardsAndDeletionsWorkAfterAnotherProgramHasFilledTheDisk(t *testing.T) {
	t.Parallel()
	const written, discardOffset, discarded = 8 << 20, 512, 5 << 20
	ctx, disk := eventually.Context(t), t.TempDir()
	mount(t, "-t", "tmpfs", "-o", "size=256m", "tmpfs", disk)
	data := filepath.Join(t.TempDir(), "data") // the log stays outside
	must(t, os.Symlink(disk, data))
	up, err := cluster.StartUp(ctx, program, data, "--cs", "1", "--chunk-size", "4M", "--volume", "v=64M", "--console", "")
	must(t, err)
	defer up.Kill()
	must(t, workload.FillVolume(ctx, up.NBD("v"), written))
	for _, args := range [][]string{{"snapshot", "create", "v@s"}, {"clone", "v@s", "v-clone", "unused"}} {
		_, err := up.Run(ctx, "", args...)
		must(t, err)
	}

	ballast, err := os.Create(filepath.Join(disk, "ballast"))
	must(t, err)
	defer ballast.Close()
	for _, uri := range []string{up.NBD("v") + "-clone", up.NBD("v")} {
		fillFile(t, ballast)
		client, err := nbd.Connect(uri)
		must(t, err)
		want, got := make([]byte, written), make([]byte, written)
		must(t, client.Read(want, 0))
		clear(want[discardOffset:][:discarded])
		must(t, errors.Join(client.Do(&nbd.Op{Command: nbd.CmdTrim, Offset: discardOffset, Length: discarded}), client.Flush(),
			client.Read(got, 0), client.Close()))
		if !bytes.Equal(got, want) {
			t.Errorf("%s has wrong data after the discard", uri)
		}
	}
	fillFile(t, ballast)
	_, err = up.Run(ctx, "", "rm", "unused", "--yes")
	must(t, err)
}

// fillFile extends a file until its disk is full.
func fillFile(t *testing.T, file *os.File) {
	t.Helper()
	var err error
	for zeros := make([]byte, 1<<20); err == nil; {
		_, err = file.Write(zeros)
	}
	if !errors.Is(err, unix.ENOSPC) {
		t.Fatal(err)
	}
}
