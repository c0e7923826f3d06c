package mirror

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"pstorage/admin"
	"pstorage/backup"
	"pstorage/backup/mirror"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/blockstore/files"
)

// blocked is a cluster in which the first snapshot that is read has lost data, and the first volume
// that is received finds no space.
type blocked struct {
	mirror.Cluster
	once     sync.Once
	snapshot []byte
	file     uint64
}

func (b *blocked) Read(ctx context.Context, path string, snapshot, since []byte) (backup.Source, func() error, error) {
	if b.once.Do(func() { b.snapshot = snapshot }); bytes.Equal(b.snapshot, snapshot) {
		return backup.Source{}, nil, block.ErrLostData
	}
	return b.Cluster.Read(ctx, path, snapshot, since)
}

func (b *blocked) Open(ctx context.Context, file uint64, ticket []byte, readOnly bool) (mirror.Volume, error) {
	if b.once.Do(func() { b.file = file }); b.file == file && !readOnly {
		return nil, errors.New("no space")
	}
	return b.Cluster.Open(ctx, file, ticket, readOnly)
}

func (s *site) block() {
	s.server.Close()
	s.Cluster = &blocked{Cluster: s.Cluster}
	s.restart()
}

func TestAPointThatCannotBeSentGivesWayAfterARemedy(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	id, data := east.followDirectory("m", "vms"), blocktest.Bytes(1, 4*kib)
	retry := func() error { return east.Replicate(t.Context(), id, func(int64, int64) {}) }
	fails := func(want string, attempts ...func() error) {
		t.Helper()
		first := east.sync(id)
		point := east.record(id).Unsent[0].Id
		for _, attempt := range attempts {
			if err := attempt(); first == nil || err == nil || !strings.Contains(err.Error(), want) {
				t.Fatalf("%v and %v, want %q", first, err, want)
			}
			if !bytes.Equal(east.record(id).Unsent[0].Id, point) {
				t.Fatalf("%s: the point was replaced without a remedy", want)
			}
		}
	}

	east.createVolume("vms/taken", admin.VolumeOptions{}, data)
	west.must(only(west.admin.CreateDirectory(t.Context(), "vms", nil)))
	west.createVolume("vms/taken", admin.VolumeOptions{}, data)
	fails("exists", retry)
	east.mounted(func(m mount) { east.must(m.rename("vms", "guests", files.NoReplace)) })
	east.must(east.sync(id))

	east.block()
	east.write("guests/taken", 0, blocktest.Bytes(2, 4*kib))
	fails("run mirror sync", retry)
	east.must(east.sync(id))

	west.block()
	east.createVolume("guests/big", admin.VolumeOptions{}, data)
	fails("no space", retry, func() error { return east.sync(id) })
	east.removeVolume("guests/big")
	east.must(retry())

	east.failOver(id)
	if got := west.tree("guests"); len(got) != 1 || !bytes.HasPrefix(west.read("guests/taken"), blocktest.Bytes(2, 4*kib)) {
		t.Errorf("the secondary has:%v", got)
	}
}

// Neither mirror can free the name or UUID that the other needs, and the secondary permits no
// change.
func TestTwoMirrorsThatExchangeVolumesCanBeResumed(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	x, y := east.followDirectory("x", "x"), east.followDirectory("y", "y")
	for _, name := range []string{"a", "b", "x/v", "y/v"} {
		east.createVolume(name, admin.VolumeOptions{}, blocktest.Bytes(uint64(name[0]), 4*kib))
	}
	exchange := func(a, b string, m, n []byte) {
		east.must(errors.Join(east.sync(m), east.sync(n)))
		east.rename(a, "spare", b, a, "spare", b)
		for _, id := range [][]byte{m, n} {
			if err := east.sync(id); err == nil || !strings.Contains(err.Error(), "another mirror") {
				t.Errorf("after the exchange of %s and %s: %v", a, b, err)
			}
		}
		east.rename(b, "spare", a, "other")
		east.must(errors.Join(east.sync(m), east.sync(n)))
		east.rename("spare", b, "other", a)
		east.must(errors.Join(east.sync(m), east.sync(n)))
		if west.uuid(a) != east.uuid(a) || west.uuid(b) != east.uuid(b) {
			t.Errorf("the secondary has not exchanged %s and %s", a, b)
		}
	}
	exchange("x/v", "y/v", x, y)
	exchange("a", "b", east.mirrorVolumes("a", "a"), east.mirrorVolumes("b", "b"))
}
