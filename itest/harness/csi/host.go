// Package csi runs the processes of the CSI driver, and csi-sanity against them.
package csi

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"pstorage/itest/harness/cluster"
)

// Host is a further host of a cluster, with its own identity and certificate.
type Host struct {
	Name  string
	Root  string // of its configuration and state
	flags []string
	c     *cluster.Cluster
	owned []*cluster.Process
	conns []*grpc.ClientConn
}

// NewHost prepares a host in a short directory, because its sockets are below that. Its daemons
// join with the token unless that is empty.
func NewHost(c *cluster.Cluster, name, token string) (*Host, error) {
	root, err := os.MkdirTemp("", "csi")
	if err != nil {
		return nil, err
	}
	h := &Host{Name: name, Root: root, c: c}
	if token != "" {
		h.flags = []string{"--token-file", filepath.Join(root, "token")}
	}
	return h, h.SetToken(token)
}

// SetToken replaces the content of the token file.
func (h *Host) SetToken(token string) error {
	return os.WriteFile(filepath.Join(h.Root, "token"), []byte(token), 0o600)
}

// Start starts a daemon on the host.
func (h *Host) Start(ctx context.Context, command string, args ...string) (*cluster.Process, error) {
	name := h.Name + "-" + command
	p, err := cluster.Start(ctx, name, filepath.Join(h.c.Dir, name+".log"), []string{"PSTORAGE_ROOT=" + h.Root},
		slices.Concat([]string{h.c.Binary, "-c", cluster.Name, "-b", h.c.Bootstrap(), command}, h.flags, args)...)
	if err == nil {
		h.owned = append(h.owned, p)
	}
	return p, err
}

// Driver is a running driver with its clients.
type Driver struct {
	*cluster.Process
	spec.ControllerClient
	spec.NodeClient
	Endpoint string
}

// StartDriver starts the driver, with the host's name as its node ID.
func (h *Host) StartDriver(ctx context.Context, args ...string) (*Driver, error) {
	endpoint := "unix://" + filepath.Join(h.Root, "csi.sock")
	p, err := h.Start(ctx, "csi", append([]string{"--endpoint", endpoint, "--node-id", h.Name}, args...)...)
	if err != nil {
		return nil, err
	}
	conn, err := grpc.NewClient(endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	h.conns = append(h.conns, conn)
	return &Driver{p, spec.NewControllerClient(conn), spec.NewNodeClient(conn), endpoint}, nil
}

// Close stops the host's daemons and deletes its files.
func (h *Host) Close() (err error) {
	for _, conn := range h.conns {
		conn.Close()
	}
	for _, p := range h.owned {
		if !p.Ended() {
			_, stopping := p.Stop()
			err = errors.Join(err, stopping)
		}
	}
	return errors.Join(err, os.RemoveAll(h.Root))
}

// Capability returns the capability of a volume with one writing node. An empty type of file system
// selects a raw block volume.
func Capability(fsType string) *spec.VolumeCapability {
	c := &spec.VolumeCapability{AccessMode: &spec.VolumeCapability_AccessMode{Mode: spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER},
		AccessType: &spec.VolumeCapability_Block{Block: &spec.VolumeCapability_BlockVolume{}}}
	if fsType != "" {
		c.AccessType = &spec.VolumeCapability_Mount{Mount: &spec.VolumeCapability_MountVolume{FsType: fsType}}
	}
	return c
}

// Create creates a volume with chunks of 1 MiB, and returns its ID.
func (d *Driver) Create(ctx context.Context, name string, bytes int64, capability *spec.VolumeCapability) (string, error) {
	reply, err := d.CreateVolume(ctx, &spec.CreateVolumeRequest{Name: name, CapacityRange: &spec.CapacityRange{RequiredBytes: bytes},
		VolumeCapabilities: []*spec.VolumeCapability{capability}, Parameters: map[string]string{"chunk-size": "1M"}})
	return reply.GetVolume().GetVolumeId(), err
}
