//go:build e2e

package failures

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/expected"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/slowdisk"
	"pstorage/itest/harness/workload"
)

const (
	heldWrites = 32
	heldStride = 256 << 10
	heldVolume = heldWrites * heldStride
	// hangTimeout only ends a test that would otherwise wait forever.
	hangTimeout = 20 * time.Second
)

// TestReadsContinueWhileADiskHoldsWrites puts all chunk servers on one disk, so that the reads
// cannot avoid a server whose writes are held.
func TestReadsContinueWhileADiskHoldsWrites(t *testing.T) {
	t.Parallel()
	ctx := eventually.Context(t)
	disk, c := clusterOnOneDisk(t)
	writer, reader := filledVolume(t, c, "writer"), filledVolume(t, c, "reader")
	model := expected.New(heldVolume, 1)
	must(t, reader.Write(make([]byte, heldVolume), 0))
	must(t, model.Run(reader, 200, nil))
	must(t, reader.Flush())
	want := make([]byte, heldVolume)
	must(t, writer.Read(want, 0))

	must(t, disk.HoldWrites())
	release := true
	defer func() {
		if release {
			must(t, disk.ReleaseWrites())
		}
	}()
	written := make(chan error, heldWrites)
	for i := range heldWrites {
		data := want[i*heldStride:][:4096]
		copy(data, bytes.Repeat([]byte{byte(i + 1)}, len(data)))
		op := &nbd.Op{Command: nbd.CmdWrite, Offset: int64(i * heldStride), Length: uint32(len(data)), Data: data}
		writer.Submit(op, func(op *nbd.Op) { written <- op.Err })
	}
	eventually.Succeeds(t, hangTimeout, func() error { return allWaitForTheDisk(c.CS) })
	read := make(chan error, 1)
	go func() { read <- model.Verify(reader) }()
	select {
	case err := <-read:
		must(t, err)
	case <-time.After(hangTimeout):
		t.Fatal("the reads wait for the writes of another volume")
	}
	if n := len(written); n > 0 {
		t.Fatalf("%d writes completed while the disk held them", n)
	}
	release = false
	must(t, disk.ReleaseWrites())

	for range heldWrites {
		must(t, <-written)
	}
	must(t, writer.Flush())
	got := make([]byte, heldVolume)
	if err := writer.Read(got, 0); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the volume does not contain the held writes: %v", err)
	}
	if dropped, err := c.Targets.Metric(ctx, "pstorage_volume_replicas_dropped_total"); err != nil || dropped > 0 {
		t.Errorf("%v replicas were dropped: %v", dropped, err)
	}
	_, err := workload.StopIdentical(ctx, c, len(c.CS))
	must(t, err)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// clusterOnOneDisk starts a cluster that ends with the test, with three chunk servers on one disk.
func clusterOnOneDisk(t *testing.T) (*slowdisk.Disk, *cluster.Cluster) {
	t.Helper()
	disk, err := slowdisk.New()
	if errors.Is(err, slowdisk.ErrUnable) {
		t.Skip(err)
	}
	must(t, err)
	t.Cleanup(func() { must(t, disk.Close()) })
	options := cluster.Options{Metrics: true}
	for _, name := range []string{"cs1", "cs2", "cs3"} {
		options.CSDirs = append(options.CSDirs, filepath.Join(disk.Dir, name))
	}
	c, err := cluster.New(eventually.Context(t), program, t.TempDir(), options)
	must(t, err)
	t.Cleanup(func() { must(t, c.Stop()) })
	return disk, c
}

// filledVolume creates a volume whose chunks all exist, and connects to it.
func filledVolume(t *testing.T, c *cluster.Cluster, name string) *nbd.Client {
	t.Helper()
	ctx := eventually.Context(t)
	_, err := c.Run(ctx, "create", name, "-s", fmt.Sprint(heldVolume), "--chunk-size", "4M")
	must(t, err)
	client, err := nbd.Connect(c.NBD(name))
	must(t, err)
	t.Cleanup(func() { client.Close() })
	must(t, workload.Fill(ctx, client, heldVolume))
	must(t, client.Flush())
	return client
}

// allWaitForTheDisk returns an error unless each process has a thread in uninterruptible sleep.
func allWaitForTheDisk(processes []*cluster.Process) error {
	for _, p := range processes {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.PID()))
		if !slices.ContainsFunc(threads, func(path string) bool {
			text, _ := os.ReadFile(path) // The thread may have ended.
			return bytes.Contains(text, []byte(") D "))
		}) {
			return fmt.Errorf("no write of %s has reached the disk", p.Name)
		}
	}
	return nil
}
