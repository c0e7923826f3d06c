package csi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/eventually"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/requestid"
)

func TestDerivedIDsNeverChange(t *testing.T) {
	if got := derivedID("volume", "pvc-1"); got != "0b22f399-03c4-51d7-8b28-18f240c79e5a" {
		t.Errorf("the volume pvc-1 has the ID %s", got)
	}
}

func TestParametersBecomeAttributesAndLabels(t *testing.T) {
	s := newSite(t, 1)
	r := createRequest("pvc-1", mib, nil, nil)
	r.Parameters = map[string]string{"directory": "/k8s/fast/", "replicas": "2:1", "tier": "1", "failure-domain": "rack", "max-iops": "100",
		sidecarPrefix + "pvc/name": "data", sidecarPrefix + "pvc/namespace": "shop", sidecarPrefix + "pv/name": "pvc-1"}
	r.MutableParameters = map[string]string{"tier": "2"}
	id := ok(s.CreateVolume(s.ctx, r)).GetVolume().GetVolumeId()
	ok(s.ControllerModifyVolume(s.ctx, &spec.ControllerModifyVolumeRequest{VolumeId: id, MutableParameters: map[string]string{"max-iops": "200"}}))
	v := ok(s.Admin.Volume(s.ctx, "k8s/fast/pvc-1"))
	got := fmt.Sprintln(v.UUID == id, v.Replicas, *v.Tier, v.FailureDomain, *v.MaxIOPS, v.Labels[DriverName+"/claim"], v.Labels[DriverName+"/namespace"])
	if got != "true 2:1 2 rack 200 data shop\n" {
		t.Error(got)
	}
	ok(s.CreateVolume(s.ctx, r))
	r.Parameters["directory"] = "elsewhere"
	wantStatus(t, errorOf(s.CreateVolume(s.ctx, r)), codes.AlreadyExists, "different parameters")

	r.Name = "pvc-2"
	for name, value := range map[string]string{"replica": "3", "replicas": "99", "multi-attach": "on", "directory": "a/../../b\n"} {
		r.Parameters = map[string]string{name: value}
		wantStatus(t, errorOf(s.CreateVolume(s.ctx, r)), codes.InvalidArgument, "")
	}
	for _, name := range []string{"directory", "chunk-size"} {
		_, err := s.ControllerModifyVolume(s.ctx, &spec.ControllerModifyVolumeRequest{VolumeId: id, MutableParameters: map[string]string{name: "1M"}})
		wantStatus(t, err, codes.InvalidArgument, "unsupported parameter")
	}
	wantStatus(t, errorOf(s.CreateVolume(s.ctx, createRequest("a", mib, mounted("", multiWriter), nil))), codes.InvalidArgument, "requires a raw block volume")
	wantStatus(t, errorOf(s.CreateVolume(s.ctx, createRequest("a", mib, mounted("btrfs", singleWriter), nil))), codes.InvalidArgument, "ext4 or xfs")
}

func TestAWeakerEncodingNeedsConsent(t *testing.T) {
	s := newSite(t, 3)
	r := createRequest("pvc-1", mib, nil, nil)
	r.Parameters = map[string]string{"replicas": "3", "encoding": "2+1"}
	wantStatus(t, errorOf(s.CreateVolume(s.ctx, r)), codes.InvalidArgument, acceptWeaker)
	r.Parameters[acceptWeaker] = "yes"
	wantStatus(t, errorOf(s.CreateVolume(s.ctx, r)), codes.InvalidArgument, "true or false")
	r.Parameters[acceptWeaker] = "true"
	id := ok(s.CreateVolume(s.ctx, r)).GetVolume().GetVolumeId()
	change := &spec.ControllerModifyVolumeRequest{VolumeId: id, MutableParameters: map[string]string{"replicas": "4"}}
	wantStatus(t, errorOf(s.ControllerModifyVolume(s.ctx, change)), codes.InvalidArgument, acceptWeaker)
	change.MutableParameters[acceptWeaker] = "true"
	ok(s.ControllerModifyVolume(s.ctx, change))
}

func TestAnyNameStaysInItsDirectory(t *testing.T) {
	s := newSite(t, 1)
	for _, name := range []string{"../a", "a/b", "a@b", " a\tb\n", ".", strings.Repeat("é", maxName/2), derivedID("volume", "a")} {
		id := s.create(name, mib, nil)
		if v := ok(s.Admin.VolumeByUUID(s.ctx, id)); v.Name != "csi/csi-"+id {
			t.Errorf("%q is stored as %q", name, v.Name)
		}
	}
}

func TestVolumesAreListedInPagesAndFoundAfterARename(t *testing.T) {
	s := newSite(t, 1)
	ok(s.Admin.CreateVolume(s.ctx, "foreign", admin.VolumeOptions{Size: mib}))
	var want, got []string
	for i := range 7 {
		want = append(want, s.create(fmt.Sprint("v", i), mib, nil))
	}
	check(s.Admin.RenameVolume(s.ctx, "csi/v6", "moved"))
	for r := (&spec.ListVolumesRequest{MaxEntries: 3}); ; {
		page := ok(s.ListVolumes(s.ctx, r))
		for _, e := range page.GetEntries() {
			got = append(got, e.GetVolume().GetVolumeId())
			check(s.delete(e.GetVolume().GetVolumeId()))
		}
		if r.StartingToken = page.GetNextToken(); r.StartingToken == "" {
			break
		}
	}
	if left := ok(s.Admin.ListVolumes(s.ctx, "/", admin.ListOptions{Recursive: true})); !slices.Equal(got, want) || len(left) != 2 { // csi and foreign
		t.Errorf("listed %v, want %v; left: %v", got, want, left)
	}
}

// A controller that loses a reply cannot tell whether its request has taken effect.
func TestEveryCallCanBeRepeatedAfterALostReply(t *testing.T) {
	s := newSite(t, 1)
	s.host("a")
	var countdown atomic.Int32
	d := startDriver(t, Config{Controller: true, Admin: s.intercepted(
		func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
			err := invoke(ctx, method, request, reply, conn, options...)
			if err == nil && changesMetadata(method) && countdown.Add(-1) == 0 {
				return status.Error(codes.Internal, "the reply was lost") // the client does not retry this
			}
			return err
		})})
	volume, restored, clone := derivedID("volume", "v"), derivedID("volume", "restored"), derivedID("volume", "clone")
	snapshot, group := derivedID("snapshot", "s"), derivedID("group", "g")
	for i, call := range []func() error{
		func() error { return errorOf(d.CreateVolume(d.ctx, createRequest("v", mib, nil, nil))) },
		func() error { return d.expand(volume, 2*mib) },
		func() error { return d.publish(volume, "a", rawBlock(singleWriter)) },
		func() error {
			return errorOf(d.CreateSnapshot(d.ctx, &spec.CreateSnapshotRequest{Name: "s", SourceVolumeId: volume}))
		},
		func() error {
			return errorOf(d.CreateVolume(d.ctx, createRequest("restored", 0, nil, fromSnapshot(snapshot))))
		},
		func() error {
			return errorOf(d.CreateVolume(d.ctx, createRequest("clone", 0, nil, fromVolume(volume))))
		},
		func() error {
			return errorOf(d.CreateVolumeGroupSnapshot(d.ctx, &spec.CreateVolumeGroupSnapshotRequest{Name: "g", SourceVolumeIds: []string{volume, clone}}))
		},
		func() error {
			if volumes, snapshots := len(ok(s.ListVolumes(s.ctx, nil)).GetEntries()), len(ok(s.Admin.AllSnapshots(s.ctx))); volumes != 3 || snapshots != 3 {
				t.Errorf("there are %d volumes and %d snapshots, want 3 of each", volumes, snapshots)
			}
			return d.unpublish(volume, "a")
		},
		func() error { return d.delete(volume) },
		func() error {
			return errorOf(d.DeleteSnapshot(d.ctx, &spec.DeleteSnapshotRequest{SnapshotId: snapshot}))
		},
		func() error {
			return errorOf(d.DeleteVolumeGroupSnapshot(d.ctx, &spec.DeleteVolumeGroupSnapshotRequest{GroupSnapshotId: group}))
		},
		func() error { return d.delete(restored) },
		func() error { return d.delete(clone) },
	} {
		var err error
		for range 4 { // each attempt gets at least one change further
			countdown.Store(1)
			if err = call(); err == nil {
				break
			}
			wantStatus(t, err, codes.Internal, "the reply was lost")
		}
		if countdown.Load() > 0 && err != nil {
			t.Fatalf("call %d: %v", i, err)
		}
		countdown.Store(0)
		if err := call(); err != nil {
			t.Fatalf("call %d: %v", i, err)
		}
	}
	s.wantEmpty()
}

func changesMetadata(method string) bool {
	return requestid.Covers(method) && !strings.Contains(method, "Open") && !strings.Contains(method, "Close") || slices.Contains([]string{
		metapb.Meta_Snapshot_FullMethodName, metapb.Meta_CloneVolume_FullMethodName, metapb.Meta_Resize_FullMethodName, metapb.Meta_SetLabels_FullMethodName,
		metapb.Attachments_AttachVolume_FullMethodName, metapb.Attachments_DetachVolume_FullMethodName}, method)
}

// wantEmpty waits until no volume, snapshot or deferred deletion is left.
func (s *site) wantEmpty() {
	eventually.Succeeds(s.t, patience, func() error {
		volumes, snapshots, pending := ok(s.ListVolumes(s.ctx, nil)).GetEntries(), ok(s.Admin.AllSnapshots(s.ctx)), ok(s.Admin.ListPending(s.ctx, "/"))
		if len(volumes)+len(snapshots)+len(pending) > 0 {
			return fmt.Errorf("left: %v, %v, %v", volumes, snapshots, pending)
		}
		return nil
	})
}

// race runs a call on several controllers at once. It repeats the call while the error is
// temporary, which includes a volume that another controller has open.
func race(controllers []*driver, call func(i int, d *driver) error) []error {
	errs := make([]error, len(controllers))
	var all sync.WaitGroup
	for i, d := range controllers {
		all.Go(func() {
			for range 1000 {
				if errs[i] = call(i, d); status.Code(errs[i]) != codes.Unavailable && !strings.Contains(fmt.Sprint(errs[i]), "in use") {
					return
				}
				time.Sleep(50 * time.Millisecond)
			}
		})
	}
	all.Wait()
	return errs
}

func TestTwoControllersAgree(t *testing.T) {
	s := newSite(t, 1)
	both, nodes := []*driver{s.driver, startDriver(t, Config{Controller: true, Admin: s.NewClient(nil)})}, []string{"a", "b"}
	s.host("a")
	s.host("b")
	const rounds = 10
	for round := range rounds {
		name := fmt.Sprint("v", round)
		id := derivedID("volume", name)
		check(errors.Join(race(both, func(_ int, d *driver) error {
			return errorOf(d.CreateVolume(d.ctx, createRequest(name, mib, nil, nil)))
		})...))
		errs := race(both, func(i int, d *driver) error { return d.publish(id, nodes[i], rawBlock(singleWriter)) })
		winner := slices.Index(errs, nil)
		if winner < 0 || !slices.Equal(s.nodesOf(id), nodes[winner:winner+1]) {
			t.Fatalf("published to %v: %v", s.nodesOf(id), errs)
		}
		wantStatus(t, errs[1-winner], codes.FailedPrecondition, "still attached to host "+nodes[winner])
		wantStatus(t, s.delete(id), codes.FailedPrecondition, "still published to node "+nodes[winner])
		check(errors.Join(race(both, func(_ int, d *driver) error { return d.unpublish(id, nodes[winner]) })...))
	}
	sources := []string{derivedID("volume", "v0"), derivedID("volume", "v1")}
	check(errors.Join(race(both, func(_ int, d *driver) error {
		return errorOf(d.CreateSnapshot(d.ctx, &spec.CreateSnapshotRequest{Name: "s", SourceVolumeId: sources[0]}))
	})...))
	check(errors.Join(race(both, func(_ int, d *driver) error {
		return errorOf(d.CreateVolumeGroupSnapshot(d.ctx, &spec.CreateVolumeGroupSnapshotRequest{Name: "g", SourceVolumeIds: sources}))
	})...))
	if volumes, snapshots := len(ok(s.ListVolumes(s.ctx, nil)).GetEntries()), len(ok(s.Admin.AllSnapshots(s.ctx))); volumes != rounds || snapshots != 3 {
		t.Errorf("there are %d volumes and %d snapshots", volumes, snapshots)
	}
	check(errors.Join(race(both, func(_ int, d *driver) error { return d.delete(sources[1]) })...))
}

func TestAGroupIsNotReadyUntilAllMembersAreListed(t *testing.T) {
	s := newSite(t, 1)
	request := &spec.CreateVolumeGroupSnapshotRequest{Name: "g", SourceVolumeIds: []string{s.create("a", mib, nil), s.create("b", mib, nil)}}
	id := ok(s.CreateVolumeGroupSnapshot(s.ctx, request)).GetGroupSnapshot().GetGroupSnapshotId()
	// This controller sees the moment when only the first member is flushed.
	early := startDriver(t, Config{Controller: true, Admin: s.intercepted(
		func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
			err := invoke(ctx, method, request, reply, conn, options...)
			if list, is := reply.(*metapb.ListSnapshotsReply); is && err == nil {
				list.Snapshots = list.Snapshots[:1]
			}
			return err
		})})
	wantStatus(t, errorOf(early.CreateVolumeGroupSnapshot(s.ctx, request)), codes.Unavailable, "still being created")
	if ok(early.GetVolumeGroupSnapshot(s.ctx, &spec.GetVolumeGroupSnapshotRequest{GroupSnapshotId: id})).GetGroupSnapshot().GetReadyToUse() {
		t.Error("a group with one of two members is ready")
	}
}

func TestAConcurrentCallIsAbortedAndTheFirstOutlivesItsCaller(t *testing.T) {
	s := newSite(t, 1)
	entered, release := make(chan struct{}), make(chan struct{})
	d := startDriver(t, Config{Controller: true, Admin: s.intercepted(
		func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
			if r, is := request.(*metapb.CreateRequest); is && r.GetPath() == "/csi/slow" {
				close(entered)
				<-release
			}
			return invoke(ctx, method, request, reply, conn, options...)
		})})
	ctx, giveUp := context.WithCancel(d.ctx)
	go func() { <-entered; giveUp() }()
	wantStatus(t, errorOf(d.CreateVolume(ctx, createRequest("slow", mib, nil, nil))), codes.Canceled, "")
	wantStatus(t, errorOf(d.CreateVolume(d.ctx, createRequest("slow", mib, nil, nil))), codes.Aborted, "CreateVolume is still running")
	wantStatus(t, d.delete(derivedID("volume", "slow")), codes.Aborted, "CreateVolume is still running")
	d.create("other", mib, nil)
	close(release)
	eventually.Succeeds(t, patience, func() error { return errorOf(s.Admin.Volume(s.ctx, "csi/slow")) })
}

func TestNodeIDsNameOneHostEach(t *testing.T) {
	s := newSite(t, 1)
	id, shared := s.create("v", mib, nil), s.host("a")
	s.announce("alias", shared)
	s.host("twice")
	s.host("twice")
	s.host("b")
	wantStatus(t, s.publish(id, "absent", rawBlock(multiWriter)), codes.NotFound, "node absent is unknown")
	wantStatus(t, s.publish(id, "twice", rawBlock(multiWriter)), codes.FailedPrecondition, "must be unique")
	check(errors.Join(s.publish(id, "a", rawBlock(multiWriter)), s.publish(id, "b", rawBlock(multiWriter))))
	wantStatus(t, s.publish(id, "alias", rawBlock(multiWriter)), codes.FailedPrecondition, "under the name a")
	check(s.unpublish(id, "alias"))
	if got := s.nodesOf(id); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("published to %v", got)
	}
	if check(s.unpublish(id, "")); len(s.nodesOf(id)) > 0 {
		t.Errorf("still published to %v", s.nodesOf(id))
	}
}

func TestOldFencesAreForgotten(t *testing.T) {
	long(t)
	s := newSite(t, 1)
	id := s.create("v", mib, nil)
	s.host("a")
	for i := range keptRecords + 2 {
		ok(s.Admin.Attach(s.ctx, "csi/v", admin.AttachOptions{Host: "old", HostID: fmt.Sprint("id", i)}))
	}
	check(errors.Join(s.unpublish(id, "old"), s.publish(id, "a", rawBlock(singleWriter))))
	if records := len(ok(s.Admin.Attachments(s.ctx, "csi/v", ""))); records != keptRecords+1 {
		t.Errorf("the volume has %d records", records)
	}
}

func TestAFullClusterAndAQuotaAreReported(t *testing.T) {
	s := newSite(t, 2)
	var full atomic.Bool
	d := startDriver(t, Config{Controller: true, Admin: s.intercepted(reportFull(&full))})
	id := d.create("v", 10*mib, nil)
	capacity := func(parameters map[string]string) (reply *spec.GetCapacityResponse) {
		eventually.Succeeds(t, patience, func() (err error) {
			reply, err = d.GetCapacity(d.ctx, &spec.GetCapacityRequest{Parameters: parameters})
			return err
		})
		return reply
	}
	if c := capacity(map[string]string{"directory": "not/yet"}); c.GetAvailableCapacity() <= 0 || c.GetMaximumVolumeSize().GetValue() != 1<<50 {
		t.Errorf("capacity: %v", c)
	}
	ok(s.Admin.SetQuota(s.ctx, "csi", 15*mib))
	if c := capacity(nil); c.GetAvailableCapacity() != 5*mib || c.GetMaximumVolumeSize().GetValue() != 5*mib {
		t.Errorf("capacity with a quota: %v", c)
	}
	wantStatus(t, errorOf(d.CreateVolume(d.ctx, createRequest("large", 6*mib, nil, nil))), codes.ResourceExhausted, "quota exceeded")
	wantStatus(t, d.expand(id, 16*mib), codes.ResourceExhausted, "quota exceeded")

	full.Store(true)
	wantStatus(t, errorOf(d.CreateVolume(d.ctx, createRequest("new", mib, nil, nil))), codes.ResourceExhausted,
		"cannot create csi/new: the pstorage cluster is full")
	if c := capacity(nil); c.GetAvailableCapacity() != 0 || d.create("v", 10*mib, nil) != id {
		t.Errorf("capacity of a full cluster: %v", c)
	}
	check(d.delete(id))
}

func TestAFullClusterRestoresSnapshotsOnlyForReaders(t *testing.T) {
	long(t)
	s := newSite(t, 1)
	var full atomic.Bool
	full.Store(true)
	d := startDriver(t, Config{Controller: true, Admin: s.intercepted(reportFull(&full))})
	from := fromSnapshot(s.snapshot("s", ok(s.Admin.CreateVolume(s.ctx, "v", admin.VolumeOptions{Size: mib})).UUID))
	wantStatus(t, errorOf(d.CreateVolume(d.ctx, createRequest("restored", 0, nil, from))), codes.ResourceExhausted, "cluster is full")
	ok(d.CreateVolume(d.ctx, createRequest("restored", 0, rawBlock(multiReader), from)))
}

func TestAHostThatCannotJoinAnswersItsSidecars(t *testing.T) {
	d := startDriver(t, Config{Controller: true, NodeID: "a", Joined: func() error { return refusef("the token is wrong") }})
	check(errors.Join(errorOf(d.Probe(d.ctx, nil)), errorOf(d.GetPluginInfo(d.ctx, nil)), errorOf(d.GetPluginCapabilities(d.ctx, nil)),
		errorOf(d.ControllerGetCapabilities(d.ctx, nil)), errorOf(d.GroupControllerGetCapabilities(d.ctx, nil)),
		errorOf(d.NodeGetCapabilities(d.ctx, nil)), errorOf(d.NodeGetInfo(d.ctx, nil))))
	for _, err := range []error{errorOf(d.CreateVolume(d.ctx, nil)), errorOf(d.ValidateVolumeCapabilities(d.ctx, nil)), errorOf(d.NodeStageVolume(d.ctx, nil)),
		errorOf(ok(d.GetMetadataDelta(d.ctx, nil)).Recv())} {
		wantStatus(t, err, codes.Unauthenticated, "the token is wrong")
	}
}

func TestSnapshotsAndClonesOutliveTheirSources(t *testing.T) {
	s := newSite(t, 1)
	first, second := blocktest.Bytes(1, 8192), blocktest.Bytes(2, 8192)
	a, b := s.create("a", 2*mib, nil), s.create("b", mib, nil)
	s.write(a, mib, first)
	s.write(b, 0, second)
	snapshot := s.snapshot("s", a)
	request := &spec.CreateVolumeGroupSnapshotRequest{Name: "g", SourceVolumeIds: []string{b, a}}
	group := ok(s.CreateVolumeGroupSnapshot(s.ctx, request)).GetGroupSnapshot()
	s.write(a, mib, second)
	clone := s.create("clone", 3*mib, fromVolume(a))
	check(errors.Join(s.delete(a), s.delete(b)))

	listed := ok(s.ListSnapshots(s.ctx, &spec.ListSnapshotsRequest{SourceVolumeId: a})).GetEntries()
	again := ok(s.GetVolumeGroupSnapshot(s.ctx, &spec.GetVolumeGroupSnapshotRequest{GroupSnapshotId: group.GetGroupSnapshotId()})).GetGroupSnapshot()
	if len(listed) != 2 || s.snapshot("s", a) != snapshot || again.String() != group.String() || group.GetSnapshots()[1].GetSourceVolumeId() != b {
		t.Errorf("after the volumes were deleted: %v, %v, want %v", listed, again, group)
	}
	request.SourceVolumeIds = []string{clone}
	wantStatus(t, errorOf(s.CreateVolumeGroupSnapshot(s.ctx, request)), codes.AlreadyExists, "other volumes")
	member := group.GetSnapshots()[1].GetSnapshotId()
	wantStatus(t, errorOf(s.DeleteSnapshot(s.ctx, &spec.DeleteSnapshotRequest{SnapshotId: member})), codes.InvalidArgument, "delete the group")
	_, err := s.DeleteVolumeGroupSnapshot(s.ctx,
		&spec.DeleteVolumeGroupSnapshotRequest{GroupSnapshotId: group.GetGroupSnapshotId(), SnapshotIds: []string{member}})
	wantStatus(t, err, codes.InvalidArgument, "missing from the request")
	small := createRequest("small", 0, nil, fromSnapshot(snapshot))
	small.CapacityRange.LimitBytes = mib
	wantStatus(t, errorOf(s.CreateVolume(s.ctx, small)), codes.OutOfRange, "at least 2")

	restored, fromGroup := s.create("a", 0, fromSnapshot(snapshot)), s.create("from-group", 0, fromSnapshot(member))
	ok(s.DeleteSnapshot(s.ctx, &spec.DeleteSnapshotRequest{SnapshotId: snapshot}))
	ok(s.DeleteVolumeGroupSnapshot(s.ctx, &spec.DeleteVolumeGroupSnapshotRequest{GroupSnapshotId: group.GetGroupSnapshotId()}))
	s.create("a", 0, fromSnapshot(snapshot)) // a repeated call no longer needs its source
	if !bytes.Equal(s.read(restored, mib, 8192), first) || !bytes.Equal(s.read(clone, mib, 8192), second) || !bytes.Equal(s.read(fromGroup, 0, 8192), second) {
		t.Error("the data differs")
	}
	check(errors.Join(s.delete(restored), s.delete(clone), s.delete(fromGroup)))
	s.wantEmpty()
}

// ranges formats a stream of block metadata in units of blocks, with a bar after each message.
func ranges[R interface{ GetBlockMetadata() []*spec.BlockMetadata }](receive func() (R, error)) (text string, _ error) {
	for {
		reply, err := receive()
		if err == io.EOF {
			return text, nil
		} else if err != nil {
			return text, err
		}
		for _, m := range reply.GetBlockMetadata() {
			text += fmt.Sprintf("%d+%d ", m.GetByteOffset()/block.Size, m.GetSizeBytes()/block.Size)
		}
		text += "|"
	}
}

func TestChangedBlocksAreExact(t *testing.T) {
	s := newSite(t, 1)
	id := s.create("v", mib, nil)
	empty := s.snapshot("empty", id)
	for _, at := range []int64{1, 10, 20} {
		s.write(id, at*block.Size, blocktest.Bytes(1, 2*block.Size))
	}
	base := s.snapshot("base", id)
	check(s.expand(id, 2*mib))
	s.write(id, 300*block.Size, blocktest.Bytes(2, block.Size))
	s.use(id, func(d block.Device) {
		blocktest.Must(t, d, &block.Request{Op: block.Discard, Offset: 10 * block.Size, Length: block.Size})
	})
	target, other := s.snapshot("target", id), s.snapshot("other", s.create("w", mib, nil))
	check(s.delete(id))
	allocated := func(id string, from int64, limit int32) (string, error) {
		return ranges(ok(s.GetMetadataAllocated(s.ctx, &spec.GetMetadataAllocatedRequest{SnapshotId: id, StartingOffset: from, MaxResults: limit})).Recv)
	}
	delta := func(base, target string) (string, error) {
		return ranges(ok(s.GetMetadataDelta(s.ctx, &spec.GetMetadataDeltaRequest{BaseSnapshotId: base, TargetSnapshotId: target})).Recv)
	}
	got := []string{ok(allocated(empty, 0, 0)), ok(allocated(base, 0, 2)), ok(allocated(target, 2*block.Size+1, 0)), ok(delta(base, target))}
	if want := []string{"|", "1+2 10+2 |20+2 |", "2+1 11+1 20+2 300+1 |", "10+1 300+1 |"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	wantStatus(t, errorOf(allocated(base, 2*mib, 0)), codes.OutOfRange, "outside the snapshot")
	wantStatus(t, errorOf(delta(other, target)), codes.InvalidArgument, "not an earlier snapshot")
	wantStatus(t, errorOf(delta(id, target)), codes.NotFound, "")
}

func TestHealthNamesEachProblem(t *testing.T) {
	for want, v := range map[string]views.Volume{
		"": {}, "ReplicasMissing": {Degraded: 1}, "ClusterFull WritesBlocked": {Waiting: 1, Blocked: 1}, "BlocksLost ChunksOffline": {Lost: 1, Offline: 1},
	} {
		if got := reasons(volumeHealth(v)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func reasons(h *spec.VolumeHealth) string {
	return strings.Join(views.Map(h.GetHealthStatuses(), (*spec.VolumeHealth_VolumeHealthEntry).GetReason), " ")
}
