package mirror

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/backup/mirror"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
)

// mirrorWithoutTrees stores at both sites what version 0.3 did for a new mirror and its first
// point.
func (s *site) mirrorWithoutTrees(name string, volumes ...string) []byte {
	ctx, id, point := s.t.Context(), s.mirrorPaths(name, false, volumes...), mirror.NewID()
	change := func(at *site, c *mirrorpb.Change) *mirrorpb.Status {
		c.Mirror = id
		st, err := at.real.Change(ctx, c)
		at.must(err)
		return st
	}
	m := s.record(id)
	request := &metapb.SnapshotRequest{Name: mirrorpb.SnapshotName(point), Description: metapb.MirrorDescription}
	for i, volume := range volumes {
		request.Paths, request.Ids = append(request.Paths, "/"+volume), append(request.Ids, m.SnapshotID(point, i))
	}
	conn, err := s.admin.Conn()
	s.must(err)
	s.whileOpen(volumes, func() {
		_, err := conn.Meta.Snapshot(ctx, request)
		s.must(err)
	})
	m = change(s, &mirrorpb.Change{Revision: m.Revision, Step: &mirrorpb.Change_AddPoint{AddPoint: point}}).Mirror

	peers, err := s.other.real.Peers(ctx, false)
	s.must(err)
	pairing := peers.Peers[0].Id
	offer := &mirrorpb.Offer{Mirror: id, Name: name, Settings: m.Settings, Term: m.Term, Point: point, Paths: request.Paths, Sizes: m.Unsent[0].Sizes}
	for i, receiver := range change(s.other, &mirrorpb.Change{Pairing: pairing, Step: &mirrorpb.Change_Begin{Begin: offer}}).Volumes {
		v, err := s.other.real.Open(ctx, receiver.File, point, false)
		s.must(err)
		blocktest.Must(s.t, v, blocktest.Write(0, s.read(volumes[i])))
		blocktest.Must(s.t, v, &block.Request{Op: block.Flush})
		_, epoch, client := v.Lease()
		done := &mirrorpb.Change_Checkpoint{Point: point, Volume: uint32(i), Epoch: epoch, Client: client[:],
			Progress: &mirrorpb.Incoming_Progress{Offset: offer.Sizes[i], Done: true}}
		change(s.other, &mirrorpb.Change{Pairing: pairing, Step: &mirrorpb.Change_Checkpoint_{Checkpoint: done}})
		s.must(v.Close())
	}
	change(s.other, &mirrorpb.Change{Pairing: pairing, Revision: s.other.record(id).Revision, Step: &mirrorpb.Change_Commit{Commit: point}})
	change(s, &mirrorpb.Change{Step: &mirrorpb.Change_Confirm{Confirm: point}})
	return id
}

func (s *site) whileOpen(volumes []string, do func()) {
	if len(volumes) == 0 {
		do()
		return
	}
	s.must(s.use(volumes[0], func(block.Device) { s.whileOpen(volumes[1:], do) }))
}

// withoutWriters is the cluster of a site before version 0.6, which does not list its writers.
type withoutWriters struct{ mirror.Cluster }

func (c withoutWriters) Change(ctx context.Context, change *mirrorpb.Change) (*mirrorpb.Status, error) {
	st, err := c.Cluster.Change(ctx, change)
	if st != nil {
		st.Writers = nil
	}
	return st, err
}

func TestAPrimaryThatIsTooOldIsRefusedUntilItIsUpgraded(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	id, upgraded := east.createMirror("m", mib, "db"), east.Cluster
	east.Cluster = withoutWriters{upgraded}
	if err := east.sync(id); err == nil || !strings.Contains(west.record(id).Error, "older than version 0.6; upgrade") {
		t.Errorf("%v; the secondary reports %q", err, west.record(id).GetError())
	}
	east.Cluster = upgraded
	east.must(east.sync(id))
}

func TestAnOlderMirrorAdoptsUUIDsAndSwappedNames(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	data := blocktest.Bytes(1, mib)
	east.createVolume("db", admin.VolumeOptions{}, make([]byte, mib))
	east.createVolume("new", admin.VolumeOptions{}, data)
	id := east.mirrorWithoutTrees("m", "db", "new")
	if east.record(id).Trees || west.uuid("new") == east.uuid("new") {
		t.Fatal("the older format was not used")
	}
	east.rename("db", "spare", "new", "db", "spare", "new")
	east.wire.Store(0)
	east.must(east.sync(id))
	if sent := east.wire.Load(); sent > 64*kib {
		t.Errorf("the new format and the renames have sent %d bytes", sent)
	}
	west.createVolume("taken", admin.VolumeOptions{}, data[:512])
	east.rename("new", "taken")
	if err := east.sync(id); err == nil || !strings.Contains(err.Error(), "/taken already exists at the secondary site") {
		t.Errorf("a rename onto a volume of the secondary: %v", err)
	}
	west.rename("taken", "own")
	east.failOver(id)
	if !bytes.Equal(west.read("db"), data) || west.uuid("db") != east.uuid("db") || west.uuid("taken") != east.uuid("taken") ||
		west.serial("db") != east.serial("db") {
		t.Error("the sites differ after the failover")
	}
}

func TestAFileOfAnOlderMirrorBecomesReplaceable(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	east.mounted(func(m mount) { m.replace("image", blocktest.Bytes(1, 128*kib)) })
	id := east.mirrorWithoutTrees("m", "image")
	east.must(east.sync(id))
	for _, s := range []*site{east, west} {
		data := blocktest.Bytes(uint64(s.name[0]), 100*kib+1)
		s.mounted(func(m mount) { m.replace("image", data) })
		if s.failOver(id); !bytes.Equal(s.other.tree(".")["image"].data, data) {
			t.Errorf("%s lacks the new file", s.other.name)
		}
	}
}
