package admin_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/blockstore/blocktest"
)

// rbdChange is a record of an RBD diff: data, or else zeros.
type rbdChange struct {
	offset, zeros int64
	data          []byte
}

// rbdDiff encodes a diff of version 1. Package rbd tests the format with files from Ceph.
func rbdDiff(from, to string, size int64, changes ...rbdChange) []byte {
	le, b := binary.LittleEndian, []byte("rbd diff v1\n")
	for i, name := range []string{from, to} {
		if name != "" {
			b = append(le.AppendUint32(append(b, "ft"[i]), uint32(len(name))), name...)
		}
	}
	b = le.AppendUint64(append(b, 's'), uint64(size))
	for _, c := range changes {
		tag, length := byte('w'), int64(len(c.data))
		if c.data == nil {
			tag, length = 'z', c.zeros
		}
		b = append(le.AppendUint64(le.AppendUint64(append(b, tag), uint64(c.offset)), uint64(length)), c.data...)
	}
	return append(b, 'e')
}

func importBytes(t *testing.T, c *admin.Client, name string, data []byte) (*admin.Imported, error) {
	return c.Import(t.Context(), name, bytes.NewReader(data), importSmall)
}

func wantContents(t *testing.T, c *admin.Client, name string, want []byte) {
	t.Helper()
	v, client := openVolume(t, c, name)
	r := blocktest.Read(0, v.Size())
	if blocktest.Must(t, v, r); !bytes.Equal(r.Data, want) {
		t.Errorf("%s, of %d bytes, differs from the expected %d", name, v.Size(), len(want))
	}
	check(client.Close())
}

// diskOf returns a disk after changes.
func diskOf(size int64, changes ...rbdChange) []byte {
	disk := make([]byte, size)
	for _, c := range changes {
		clear(disk[c.offset:][:c.zeros])
		copy(disk[c.offset:], c.data)
	}
	return disk
}

func randomChange(offset int64, length int) rbdChange {
	return rbdChange{offset: offset, data: blocktest.Bytes(uint64(offset), length+4096)[:length]}
}

func TestRBDDiffsGrowZeroAndShrinkAVolume(t *testing.T) {
	cluster, c := withVolume(t, 1)
	a, b, zero := randomChange(100, 3<<20), randomChange(5<<20+1, 9000), rbdChange{offset: 777, zeros: 2 << 20}
	for _, step := range []struct{ diff, want []byte }{
		{rbdDiff("", "one", 4<<20, a), diskOf(4<<20, a)},
		{rbdDiff("one", "a/b", 6<<20-3, b, zero), diskOf(6<<20, a, b, zero)},
		{rbdDiff("a/b", "small", 5<<20+100), diskOf(6<<20, a, zero, rbdChange{offset: b.offset, data: b.data[:99]})},
		{rbdDiff("small", "", 6<<20, b), diskOf(6<<20, a, b, zero)},
	} {
		for _, existed := range []bool{false, true} {
			if r := ok(importBytes(t, c, "web", step.diff)); r.Existed != existed {
				t.Errorf("%+v", r)
			}
		}
		wantContents(t, c, "web", step.want)
	}
	if said := strings.Join(cluster.Notices(), "\n"); strings.Count(said, "web keeps its size of 6MiB") != 1 {
		t.Errorf("the imports said:\n%s", said)
	}
}

func TestRBDDiffsApplyOnlyToTheirBase(t *testing.T) {
	_, c := withVolume(t, 1)
	a, b := randomChange(0, 4096), randomChange(8192, 4096)
	refused := func(name string, diff []byte, code admin.Code, text string) {
		t.Helper()
		_, err := importBytes(t, c, name, diff)
		wantError(t, err, code, text)
	}
	increment := rbdDiff("one", "two", 2<<20, b)
	refused("web", increment, admin.NotFound, "without --from-snap first")
	refused("demo", increment, admin.Refused, "has no snapshots")
	ok(importBytes(t, c, "web", rbdDiff("", "one", 2<<20, a)))
	refused("web", rbdDiff("", "one", 2<<20, b), admin.Exists, "already exists") // another image
	refused("web", rbdDiff("two", "three", 2<<20, b), admin.Refused, `the volume is at snapshot "one"`)
	writeBlock(t, c, "web", 1<<20, 1)
	refused("web", increment, admin.Refused, "was modified")
	ok(c.Rollback(t.Context(), ok(c.PlanRollback(t.Context(), "web@one"))))
	writeBlock(t, c, "web", 1<<20, 1)
	refused("web", increment, admin.Refused, "")
	ok(c.Rollback(t.Context(), ok(c.PlanRollback(t.Context(), "web@one"))))
	ok(importBytes(t, c, "web", increment))
	wantContents(t, c, "web", diskOf(2<<20, a, b))

	ok(c.TakeSnapshots(t.Context(), []string{"demo"}, admin.SnapshotOptions{Name: "one"}))
	ok(importBytes(t, c, "demo", increment))
	wantContents(t, c, "demo", diskOf(2<<20, b))

	// Snapshots of the same name in Ceph are not the same base for an export.
	ok(importBytes(t, c, "other", rbdDiff("", "one", 2<<20)))
	refused("other", exportStream(t, c, "web@two", admin.BackupOptions{Since: "one"}).Bytes(), admin.Refused, "not based on")
}

// The second attempt need not have the same contents, since the snapshot may have been taken again.
func TestAnInterruptedRBDImportStartsOver(t *testing.T) {
	_, c := withVolume(t, 1)
	stale, changes := randomChange(1<<20, 4096), []rbdChange{randomChange(0, 4096), randomChange(8192, 512)}
	names := []string{"", "one", "two"}
	for i, change := range changes {
		first := rbdDiff(names[i], names[i+1], 3<<20, stale, change)
		for _, cut := range []int{1, 100} {
			_, err := importBytes(t, c, "web", first[:len(first)-cut])
			wantError(t, err, admin.Damaged, "is incomplete")
		}
		_, err := importBytes(t, c, "web", rbdDiff(names[i+1], "next", 3<<20))
		wantError(t, err, admin.Refused, "import web")
		if v := ok(c.Volume(t.Context(), "web")); v.State() != "importing" {
			t.Errorf("the volume is %s", v.State())
		}
		ok(importBytes(t, c, "web", rbdDiff(names[i], names[i+1], 2<<20, change)))
		wantContents(t, c, "web", diskOf(2<<20, changes[:i+1]...))
	}
}

func TestASecondRBDImportDoesNotDisturbARunningOne(t *testing.T) {
	_, c := withVolume(t, 1)
	change := randomChange(0, 1<<20)
	diff := rbdDiff("", "one", 2<<20, change)
	r, w := io.Pipe()
	done := make(chan error)
	go func() {
		_, err := c.Import(t.Context(), "web", r, importSmall)
		done <- err
	}()
	ok(w.Write(diff[:len(diff)-1]))
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	if _, err := c.Import(ctx, "web", bytes.NewReader(rbdDiff("", "one", 2<<20)), importSmall); err == nil {
		t.Error("the second import succeeded")
	}
	ok(w.Write(diff[len(diff)-1:]))
	check(w.Close())
	check(<-done)
	wantContents(t, c, "web", diskOf(2<<20, change))
}

func TestAnRBDImageGetsItsNameWhenItIsComplete(t *testing.T) {
	_, c := withVolume(t, 1)
	a, b := randomChange(0, 4096), randomChange(8192, 4096)
	first := append([]byte("rbd image v2\nErbd image diffs v2\n\x02\x00\x00\x00\x00\x00\x00\x00"), rbdDiff("", "one", 2<<20, a)...)
	whole := slices.Concat(first, rbdDiff("one", "", 3<<20, b))
	for _, n := range []int{len(first), len(whole) - 1} {
		_, err := importBytes(t, c, "web", whole[:n])
		wantError(t, err, admin.Damaged, "truncated")
		_, err = c.Volume(t.Context(), "web")
		wantError(t, err, admin.NotFound, "web")
	}
	ok(importBytes(t, c, "web", whole))
	wantContents(t, c, "web", diskOf(3<<20, a, b))
	ok(c.Snapshot(t.Context(), "web@one"))
}
