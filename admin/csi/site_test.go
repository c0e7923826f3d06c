package csi

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/attr"
	"pstorage/admin/report"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/eventually"
	"pstorage/meta"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
)

const (
	mib      = 1 << 20
	patience = 2 * time.Minute

	singleWriter = spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER
	singlePod    = spec.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER
	multiWriter  = spec.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER
	multiReader  = spec.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func ok[T any](value T, err error) T {
	check(err)
	return value
}

func errorOf(_ any, err error) error { return err }

// long skips a test with -short, which the race detector uses.
func long(t *testing.T) {
	if effort.Short(t) {
		t.Skip("this test is too long for -short")
	}
}

func wantStatus(t *testing.T, err error, code codes.Code, text string) {
	t.Helper()
	if s := status.Convert(err); s.Code() != code || !strings.Contains(s.Message(), text) {
		t.Errorf("got %v, want %v with %q", err, code, text)
	}
}

func rawBlock(mode spec.VolumeCapability_AccessMode_Mode) *spec.VolumeCapability {
	return &spec.VolumeCapability{AccessMode: &spec.VolumeCapability_AccessMode{Mode: mode},
		AccessType: &spec.VolumeCapability_Block{Block: &spec.VolumeCapability_BlockVolume{}}}
}

func mounted(fsType string, mode spec.VolumeCapability_AccessMode_Mode, flags ...string) *spec.VolumeCapability {
	return &spec.VolumeCapability{AccessMode: &spec.VolumeCapability_AccessMode{Mode: mode},
		AccessType: &spec.VolumeCapability_Mount{Mount: &spec.VolumeCapability_MountVolume{FsType: fsType, MountFlags: flags}}}
}

func fromSnapshot(id string) *spec.VolumeContentSource {
	return &spec.VolumeContentSource{Type: &spec.VolumeContentSource_Snapshot{Snapshot: &spec.VolumeContentSource_SnapshotSource{SnapshotId: id}}}
}

func fromVolume(id string) *spec.VolumeContentSource {
	return &spec.VolumeContentSource{Type: &spec.VolumeContentSource_Volume{Volume: &spec.VolumeContentSource_VolumeSource{VolumeId: id}}}
}

// site is a cluster with a controller.
type site struct {
	*admintest.Cluster
	*driver
}

func newSite(t *testing.T, chunkServers int) *site {
	t.Parallel()
	s := &site{Cluster: admintest.Start(t, chunkServers, func(c *meta.Config) { c.TakeOver = blockstore.TakeOver(blockstore.Config{}) })}
	ok(s.Admin.SetAttributes(t.Context(), "/", admin.AttributeOptions{Values: attr.Values{"replicas": "1"}}))
	s.driver = startDriver(t, Config{Admin: s.Admin, Controller: true})
	return s
}

// intercepted returns a client of another host, whose requests pass through an interceptor.
func (s *site) intercepted(intercept grpc.UnaryClientInterceptor) *admin.Client {
	c := admin.New(admin.Config{Root: s.t.TempDir(), Dial: func(options ...client.Option) (*admin.Conn, error) {
		return s.Dial(append(options, client.WithDialOptions(grpc.WithChainUnaryInterceptor(intercept)))...)
	}})
	s.t.Cleanup(func() { c.Close() })
	return c
}

// announce registers a host under a node ID, as the command does, until leave is called.
func (s *site) announce(nodeID string, host *admin.Client) (leave func()) {
	here := ok(host.ThisHost())
	p := report.NewProcess(daemons.CSIDriver, DaemonName(nodeID, here), "test", &report.Recent{}, nil)
	p.Attend(ok(host.Conn()).Client, slog.New(slog.DiscardHandler))
	s.t.Cleanup(func() { p.Leave(true) })
	await := func(running bool) {
		eventually.Succeeds(s.t, patience, func() error {
			if ok((&controller{Admin: s.Admin}).runningNodes(s.ctx)).runsOn(nodeID, here.ID) != running {
				return errors.New("the list of nodes has not changed")
			}
			return nil
		})
	}
	await(true)
	return func() {
		p.Leave(true)
		await(false)
	}
}

// host returns the client of a new host with a node ID.
func (s *site) host(nodeID string) *admin.Client {
	c := s.NewClient(nil)
	s.announce(nodeID, c)
	return c
}

// driver is a client of a running driver.
type driver struct {
	spec.IdentityClient
	spec.ControllerClient
	spec.GroupControllerClient
	spec.SnapshotMetadataClient
	spec.NodeClient
	t   *testing.T
	ctx context.Context
}

// shortDirectory returns a temporary directory whose path is short enough for Unix sockets.
func shortDirectory(t *testing.T) string {
	dir := ok(os.MkdirTemp("", "csi"))
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func startDriver(t *testing.T, config Config) *driver {
	endpoint, d := "unix://"+filepath.Join(shortDirectory(t), "csi.sock"), New(config)
	go d.Serve(ok(Listen(endpoint)))
	conn := ok(grpc.NewClient(endpoint, grpc.WithTransportCredentials(insecure.NewCredentials())))
	t.Cleanup(func() {
		conn.Close()
		d.Stop(context.Background())
	})
	return &driver{spec.NewIdentityClient(conn), spec.NewControllerClient(conn), spec.NewGroupControllerClient(conn),
		spec.NewSnapshotMetadataClient(conn), spec.NewNodeClient(conn), t, context.WithoutCancel(t.Context())}
}

func createRequest(name string, bytes int64, capability *spec.VolumeCapability, from *spec.VolumeContentSource) *spec.CreateVolumeRequest {
	return &spec.CreateVolumeRequest{Name: name, CapacityRange: &spec.CapacityRange{RequiredBytes: bytes},
		VolumeCapabilities: []*spec.VolumeCapability{cmp.Or(capability, rawBlock(singleWriter))}, VolumeContentSource: from}
}

// create returns the ID of a new volume.
func (d *driver) create(name string, bytes int64, from *spec.VolumeContentSource) string {
	return ok(d.CreateVolume(d.ctx, createRequest(name, bytes, nil, from))).GetVolume().GetVolumeId()
}

func (d *driver) snapshot(name, volume string) string {
	return ok(d.CreateSnapshot(d.ctx, &spec.CreateSnapshotRequest{Name: name, SourceVolumeId: volume})).GetSnapshot().GetSnapshotId()
}

func (d *driver) publish(volume, node string, capability *spec.VolumeCapability) error {
	return errorOf(d.ControllerPublishVolume(d.ctx, &spec.ControllerPublishVolumeRequest{VolumeId: volume, NodeId: node, VolumeCapability: capability}))
}

func (d *driver) unpublish(volume, node string) error {
	return errorOf(d.ControllerUnpublishVolume(d.ctx, &spec.ControllerUnpublishVolumeRequest{VolumeId: volume, NodeId: node}))
}

func (d *driver) expand(volume string, bytes int64) error {
	return errorOf(d.ControllerExpandVolume(d.ctx,
		&spec.ControllerExpandVolumeRequest{VolumeId: volume, CapacityRange: &spec.CapacityRange{RequiredBytes: bytes}}))
}

func (d *driver) delete(volume string) error {
	return errorOf(d.DeleteVolume(d.ctx, &spec.DeleteVolumeRequest{VolumeId: volume}))
}

func (d *driver) nodesOf(volume string) []string {
	return ok(d.ControllerGetVolume(d.ctx, &spec.ControllerGetVolumeRequest{VolumeId: volume})).GetStatus().GetPublishedNodeIds()
}

// use opens a volume without the driver.
func (s *site) use(id string, f func(block.Device)) {
	c := ok(s.Admin.BlockClient())
	defer c.Close()
	f(ok(c.Open(s.ctx, "/"+ok(s.Admin.VolumeByUUID(s.ctx, id)).Name, blockstore.OpenOptions{})))
}

func (s *site) write(id string, offset int64, data []byte) {
	s.use(id, func(d block.Device) { blocktest.Must(s.t, d, blocktest.Write(offset, data)) })
}

func (s *site) read(id string, offset int64, length int) []byte {
	r := &block.Request{Op: block.Read, Offset: offset, Length: int64(length), Data: make([]byte, length)}
	s.use(id, func(d block.Device) { blocktest.Must(s.t, d, r) })
	return r.Data
}

// reportFull makes the leader report no free space while full is set.
func reportFull(full *atomic.Bool) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		err := invoke(ctx, method, request, reply, conn, options...)
		if s, is := reply.(*metapb.StatusReply); is && full.Load() {
			s.Allocatable, s.Rooms = &metapb.FileSpace{Capacity: 1 << 30}, nil
		}
		if s, is := reply.(*metapb.SpaceReply); is && full.Load() {
			s.Placement = &metapb.Placement{Obstacle: "the pstorage cluster is full"}
		}
		return err
	}
}

// reportComplete makes a new leader claim that all daemons have found it.
func reportComplete(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	err := invoke(ctx, method, request, reply, conn, options...)
	if list, is := reply.(*metapb.ListDaemonsReply); is {
		list.Complete = true
	}
	return err
}
