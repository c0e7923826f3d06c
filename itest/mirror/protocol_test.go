package mirror

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/backup/mirror"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/meta"
	"pstorage/meta/mirrorpb"
)

func TestATransferResumesAfterEveryCut(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	id, data := east.createMirror("m", 8*mib, "db"), blocktest.Bytes(1, 4*mib)
	east.write("db", 0, data)
	east.write("db", 4*mib, bytes.Repeat([]byte("compressible"), 4*mib/12+1)[:4*mib])
	cuts := 0
	for east.wire.Store(0); cuts < 200; cuts++ {
		east.linkLife.Store(512 * kib)
		if east.sync(id) == nil {
			break
		}
		west.restart()
	}
	m := west.record(id)
	if m.GetBase() == nil || cuts < 8 || !bytes.Equal(west.readSnapshot("db", mirrorpb.SnapshotName(m.Base.Id)), east.read("db")) {
		t.Fatalf("after %d cuts: %v", cuts, m)
	}
	t.Logf("%d cuts, %d bytes on the wire, %d sent, %d received", cuts, east.wire.Load(), east.record(id).Sent.GetTotal(), m.Received.GetTotal())
	if received := m.Received.GetTotal(); received < 4*mib || received > 4*mib+uint64(cuts+1)*80*kib {
		t.Errorf("%d bytes were received for 4 MiB and %d cuts", received, cuts)
	}
}

// stalled is a cluster whose sender stops in the middle of a transfer.
type stalled struct {
	mirror.Cluster
	reached func()
}

func (s stalled) Change(ctx context.Context, c *mirrorpb.Change) (*mirrorpb.Status, error) {
	if c.GetReport().GetSent() > 0 {
		s.reached()
	}
	return s.Cluster.Change(ctx, c)
}

func TestAForcedPromotionEndsAStalledTransfer(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	id, data := east.createMirror("m", 2*mib, "db"), blocktest.Bytes(1, 2*mib)
	east.write("db", 0, data)
	east.must(east.sync(id))
	east.write("db", 0, blocktest.Bytes(2, 2*mib))
	east.Cluster = stalled{east.Cluster, sync.OnceFunc(func() {
		if west.record(id).Incoming == nil {
			t.Error("no transfer is in progress")
		}
		if err := west.use("db", func(block.Device) {}); err == nil || !strings.Contains(err.Error(), "not primary") {
			t.Errorf("opening the secondary: %v", err)
		}
		west.must(west.Promote(t.Context(), id, true))
	})}
	_ = east.sync(id) // fails, or finds the other primary
	if !bytes.Equal(west.read("db"), data) {
		t.Error("the volume does not have the last complete snapshot")
	}
	east.must(east.sync(id))
	if m, err := east.admin.Mirror(t.Context(), "m"); err != nil || m.State != mirrorpb.StateTwoPrimaries {
		t.Errorf("%+v, %v", m, err)
	}
}

func TestAnUnchangedOldPrimaryRejoinsWithoutConsent(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	id := east.createMirror("m", 2*mib, "db")
	east.write("db", 0, blocktest.Bytes(1, 2*mib))
	east.fuse.Store(4) // after the peer has committed, before the confirmation
	east.Cluster = silent{east.Cluster}
	if err := east.sync(id); err == nil || west.record(id).GetBase() == nil || east.record(id).Base != nil {
		t.Fatalf("the sites do not disagree: %v, %v", east.record(id), err)
	}
	east.restart()
	west.must(west.Promote(t.Context(), id, true))
	west.write("db", mib, blocktest.Bytes(2, 4*kib))
	east.read("db")   // opening is not writing
	east.detach("db") // which must not keep this host from receiving
	east.must(east.Demote(t.Context(), id))
	east.must(east.sync(id))
	west.must(west.sync(id))
	m := east.record(id)
	if m.Role != mirrorpb.Role_SECONDARY || m.Received.GetTotal() > 8*kib ||
		!bytes.Equal(east.readSnapshot("db", mirrorpb.SnapshotName(m.Base.Id)), west.read("db")) {
		t.Errorf("%v", m)
	}
}

func TestAResyncCannotDropTheLastWritesOfAPlannedFailover(t *testing.T) {
	t.Parallel()
	east, west := pairedSites(t)
	id, data := east.createMirror("m", mib, "db"), blocktest.Bytes(1, mib)
	east.must(east.sync(id))
	east.write("db", 0, data)
	east.must(east.Demote(t.Context(), id))
	if err := east.Resync(t.Context(), id); !errors.Is(err, mirror.ErrNoConflict) {
		t.Errorf("resync: %v", err)
	}
	east.must(east.sync(id))
	west.must(west.Promote(t.Context(), id, false))
	if !bytes.Equal(west.read("db"), data) {
		t.Error("the new primary lacks the last writes")
	}
}

// impatient tries only once to open a volume.
type impatient struct{ mirror.Cluster }

func (i impatient) Open(ctx context.Context, file uint64, ticket []byte, readOnly bool) (mirror.Volume, error) {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	return i.Cluster.Open(ctx, file, ticket, readOnly)
}

func TestAVolumeInUsePreventsADemotion(t *testing.T) {
	t.Parallel()
	east, _ := pairedSites(t)
	id := east.createMirror("m", mib, "db")
	east.Cluster = impatient{east.real}
	east.must(east.use("db", func(block.Device) {
		if err := east.Demote(t.Context(), id); err == nil || !strings.Contains(err.Error(), "stop the clients") {
			t.Errorf("demote: %v", err)
		}
	}))
	if role := east.record(id).Role; role != mirrorpb.Role_PRIMARY {
		t.Errorf("the role is %v", role)
	}
}

func TestOnlyAHostThatCanWritePreventsADemotion(t *testing.T) {
	t.Parallel()
	fences := func(c *meta.Config) { c.TakeOver = blockstore.TakeOver(blockstore.Config{}) }
	east, _ := pair(newSiteOf(t, "east", 1, fences), newSite(t, "west"))
	id, ctx := east.createMirror("m", mib, "template", "db"), t.Context()
	_, err := east.admin.Attach(ctx, "template", admin.AttachOptions{ReadOnly: true})
	east.must(err)
	client, err := east.admin.BlockClient()
	east.must(err)
	defer client.Close()
	template, err := client.Open(ctx, "/template", blockstore.OpenOptions{Forwards: true})
	east.must(err)
	east.must(east.use("db", func(block.Device) {
		_, err := east.admin.DemoteMirror(ctx, "m", admin.MirrorWait{NoWait: true})
		if admin.CodeOf(err) != admin.Refused || !strings.Contains(err.Error(), "db is open or mapped on host") || block.IsDead(template) {
			t.Errorf("demote: %v; the reader was cut off: %v", err, block.IsDead(template))
		}
	}))
	_, err = east.admin.DemoteMirror(ctx, "m", admin.MirrorWait{NoWait: true})
	if east.must(err); east.record(id).Role != mirrorpb.Role_DEMOTED {
		t.Errorf("the role is %v", east.record(id).Role)
	}
}

// silent drops reports, whose number depends on time.
type silent struct{ mirror.Cluster }

func (s silent) Change(ctx context.Context, c *mirrorpb.Change) (*mirrorpb.Status, error) {
	if c.GetReport() != nil {
		return &mirrorpb.Status{Mirror: &mirrorpb.Mirror{}}, nil
	}
	return s.Cluster.Change(ctx, c)
}

func TestATokenPairsOneClusterUntilItIsUnpaired(t *testing.T) {
	t.Parallel()
	east, west, north := newSite(t, "east"), newSite(t, "west"), newSite(t, "north")
	east.other, west.other, north.other = west, east, east
	token := east.invite("west")
	if err := east.join(token, "self"); status.Code(err) != codes.InvalidArgument {
		t.Errorf("pairing with itself: %v", err)
	}
	east.fuse.Store(1) // the reply is lost
	if err := west.join(token, "east"); err == nil {
		t.Fatal("the crash was not noticed")
	}
	east.crashed.Store(false) // the listener still accepts any key
	if err := north.join(token, "east"); err == nil || !strings.Contains(err.Error(), "already used") {
		t.Errorf("a second cluster with the token: %v", err)
	}
	west.must(west.join(token, "east"))
	east.restart()
	west.restart()
	if err := north.join(token, "east"); err == nil {
		t.Error("a second cluster has joined")
	}

	id := west.createMirror("m", mib, "db")
	_, err := east.admin.CreateVolume(t.Context(), "db", admin.VolumeOptions{Size: mib})
	east.must(err)
	if err := west.sync(id); status.Code(err) != codes.AlreadyExists {
		t.Errorf("mirroring onto an existing volume: %v", err)
	}
	id = west.createMirror("n", mib, "logs")
	west.must(west.sync(id))
	plan, err := east.admin.PlanUnpair(t.Context(), "west")
	east.must(err)
	east.must(east.admin.Unpair(t.Context(), plan))
	if err := west.sync(id); status.Code(err) != codes.PermissionDenied {
		t.Errorf("after unpairing: %v", err)
	}
	plan, err = west.admin.PlanUnpair(t.Context(), "east")
	west.must(err)
	west.must(west.admin.Unpair(t.Context(), plan))
	west.must(west.join(east.invite("west"), "east"))
	west.must(west.sync(id))
}
