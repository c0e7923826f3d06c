package csi

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/csi/datapath"
)

// DriverName identifies the driver in storage classes.
const DriverName = "csi.pstorage.io"

// changeTimeout limits a call that changes something. It exceeds the time for which a device waits
// for its server.
const changeTimeout = 15 * time.Minute

// DataPath provides the block devices of a node. *datapath.Client implements it.
type DataPath interface {
	Map(ctx context.Context, r datapath.Request) (datapath.Device, error)
	Device(ctx context.Context, uuid string) (datapath.Device, error)
	Grow(ctx context.Context, uuid string, size int64) error
	LendReserve(ctx context.Context, uuid string, bytes int64) error
	Unmap(ctx context.Context, uuid string) error
	Check(ctx context.Context) error
	HasDevices() bool
}

// Config describes a driver.
type Config struct {
	Admin   *admin.Client
	Version string
	// Controller enables the controller, group controller and snapshot metadata services.
	Controller bool
	// NodeID enables the node service, which also needs DataPath.
	NodeID   string
	DataPath DataPath
	// Joined returns the reason why this host cannot use the cluster yet. It may be nil.
	Joined func() error
	Logger *slog.Logger // nil discards the log

	run func(program string, args ...string) (string, error) // replaces datapath.Run in tests
}

// Driver serves the CSI services.
type Driver struct {
	config Config
	server *grpc.Server
	busy   sync.Map // keys of the objects that calls are changing
}

// New returns a driver that does not listen yet.
func New(config Config) *Driver {
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	if config.Joined == nil {
		config.Joined = func() error { return nil }
	}
	if config.run == nil {
		config.run = datapath.Run
	}
	d := &Driver{config: config}
	d.server = grpc.NewServer(grpc.UnaryInterceptor(d.intercept), grpc.StreamInterceptor(d.interceptStream))
	spec.RegisterIdentityServer(d.server, identity{Config: config})
	if config.Controller {
		c := &controller{Config: config}
		spec.RegisterControllerServer(d.server, c)
		spec.RegisterGroupControllerServer(d.server, c)
		spec.RegisterSnapshotMetadataServer(d.server, c)
	}
	if config.NodeID != "" {
		spec.RegisterNodeServer(d.server, &node{Config: config})
	}
	return d
}

// Listen opens an endpoint of the form unix://PATH. It replaces the socket of a driver that has
// died.
func Listen(endpoint string) (net.Listener, error) {
	socket, ok := strings.CutPrefix(endpoint, "unix://")
	if !ok || socket == "" {
		return nil, admin.Errorf(admin.Invalid, "invalid endpoint %q: use unix://PATH", endpoint)
	}
	if info, err := os.Lstat(socket); err == nil && info.Mode().Type() != fs.ModeSocket {
		return nil, admin.Errorf(admin.Exists, "%s already exists and is not a socket", socket)
	}
	if err := os.MkdirAll(filepath.Dir(socket), 0o750); err != nil {
		return nil, err
	}
	return datapath.Listen(socket)
}

// Serve answers calls until Stop.
func (d *Driver) Serve(l net.Listener) error { return d.server.Serve(l) }

// Stop closes the listener, and waits for running calls until the context ends.
func (d *Driver) Stop(ctx context.Context) {
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		d.server.GracefulStop()
	}()
	select {
	case <-stopped:
	case <-ctx.Done(): // the orchestrator repeats the calls that were interrupted
	}
}

func (d *Driver) intercept(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if err := d.config.Joined(); err != nil && needsCluster(info.FullMethod) {
		return nil, joinStatus(err)
	}
	method := path.Base(info.FullMethod)
	object := changedObject(request)
	if object != "" {
		if earlier, busy := d.busy.LoadOrStore(object, method); busy {
			return nil, status.Errorf(codes.Aborted, "%s is still running for %s", earlier, object)
		}
		defer d.busy.Delete(object)
		// A caller with a short timeout makes progress by repeating its call.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
		defer cancel()
	}
	reply, err := handler(ctx, request)
	switch err = toStatus(err); {
	case err != nil:
		d.config.Logger.Warn("call failed", "method", method, "object", object, "code", status.Code(err), "error", status.Convert(err).Message())
	case object != "":
		d.config.Logger.Info("call succeeded", "method", method, "object", object)
	}
	return reply, err
}

func (d *Driver) interceptStream(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if err := d.config.Joined(); err != nil {
		return joinStatus(err)
	}
	return toStatus(handler(server, stream))
}

// needsCluster is false for the calls with which sidecars start, and for those that clean up a
// node. Sidecars that wait for the driver would report nothing on claims and pods.
func needsCluster(method string) bool {
	switch method {
	case spec.Identity_GetPluginInfo_FullMethodName, spec.Identity_Probe_FullMethodName, spec.Node_NodeGetInfo_FullMethodName,
		spec.Node_NodeUnpublishVolume_FullMethodName, spec.Node_NodeUnstageVolume_FullMethodName:
		return false
	}
	return !strings.HasSuffix(method, "Capabilities") || method == spec.Controller_ValidateVolumeCapabilities_FullMethodName
}

func joinStatus(err error) error {
	if admin.CodeOf(err) == admin.Unavailable {
		return status.Error(codes.Unavailable, err.Error())
	}
	return status.Error(codes.Unauthenticated, err.Error())
}

// changedObject names what a request changes, or returns "" if it only reads. The node service has
// its own names, so that a device that hangs cannot delay fencing.
func changedObject(request any) string {
	switch r := request.(type) {
	case *spec.CreateVolumeRequest:
		return "volume " + derivedID("volume", r.GetName())
	case *spec.DeleteVolumeRequest, *spec.ControllerPublishVolumeRequest, *spec.ControllerUnpublishVolumeRequest,
		*spec.ControllerExpandVolumeRequest, *spec.ControllerModifyVolumeRequest:
		return "volume " + r.(volumeRequest).GetVolumeId()
	case *spec.NodeStageVolumeRequest, *spec.NodeUnstageVolumeRequest, *spec.NodePublishVolumeRequest, *spec.NodeUnpublishVolumeRequest,
		*spec.NodeExpandVolumeRequest:
		return "the device of volume " + r.(volumeRequest).GetVolumeId()
	case *spec.CreateSnapshotRequest:
		return "snapshot " + derivedID("snapshot", r.GetName())
	case *spec.DeleteSnapshotRequest:
		return "snapshot " + r.GetSnapshotId()
	case *spec.CreateVolumeGroupSnapshotRequest:
		return "group snapshot " + derivedID("group", r.GetName())
	case *spec.DeleteVolumeGroupSnapshotRequest:
		return "group snapshot " + r.GetGroupSnapshotId()
	}
	return ""
}

type volumeRequest interface{ GetVolumeId() string }

var statusCodes = map[admin.Code]codes.Code{
	admin.Invalid: codes.InvalidArgument, admin.NotFound: codes.NotFound, admin.Exists: codes.AlreadyExists,
	admin.Refused: codes.FailedPrecondition, admin.Unavailable: codes.Unavailable, admin.Changed: codes.Aborted,
}

// toStatus gives an error the code that the specification prescribes.
func toStatus(err error) error {
	if _, direct := err.(interface{ GRPCStatus() *status.Status }); err == nil || direct {
		return err
	}
	if code, known := statusCodes[admin.CodeOf(err)]; known {
		return status.Error(code, err.Error())
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return status.FromContextError(err).Err()
	}
	return status.Error(codes.Internal, err.Error())
}

func invalidf(format string, args ...any) error { return admin.Errorf(admin.Invalid, format, args...) }
func refusef(format string, args ...any) error  { return admin.Errorf(admin.Refused, format, args...) }
func isNotFound(err error) bool                 { return admin.CodeOf(err) == admin.NotFound }
func isRefused(err error) bool                  { return admin.CodeOf(err) == admin.Refused }

// required returns an error if a field of a request is empty.
func required(field, value string) error {
	if value == "" {
		return invalidf("the %s is required", field)
	}
	return nil
}
