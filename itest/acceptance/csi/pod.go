package csi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/csi"
)

// csiNode is a host that runs the node service and the data path.
type csiNode struct {
	*csi.Driver
	site     *csiSite
	host     *csi.Host
	device   string
	dataPath *cluster.Process
}

// node starts a node, and waits until the controller knows it.
func (s *csiSite) node(ctx context.Context, name, device string) (n *csiNode, err error) {
	n = &csiNode{site: s, device: device}
	if n.host, err = s.host(name, s.nodeToken); err != nil {
		return nil, err
	}
	if err := errors.Join(n.startDriver(ctx), n.startDataPath(ctx)); err != nil {
		return nil, err
	}
	p, err := n.newPod(ctx, "probe-"+name, 1<<20, "")
	if err == nil {
		err = errors.Join(csiEventually(ctx, func() error { return p.attach(ctx) }), p.delete(ctx))
	}
	return n, err
}

func (n *csiNode) startDriver(ctx context.Context) (err error) {
	n.Driver, err = n.host.StartDriver(ctx, "--services", "node", "--data-path", "external")
	return err
}

func (n *csiNode) startDataPath(ctx context.Context) (err error) {
	n.dataPath, err = n.host.Start(ctx, "csi-datapath", "--device", n.device, "--fail-on-nospace=2s")
	return err
}

// csiPod uses a volume on a node, with the calls that a kubelet makes.
type csiPod struct {
	*csiNode
	id, staging, path string
	capability        *spec.VolumeCapability
}

// newPod creates a volume. An empty type of file system selects a raw block volume.
func (n *csiNode) newPod(ctx context.Context, name string, size int64, fsType string) (*csiPod, error) {
	id, err := n.site.controller.Create(ctx, name, size, csi.Capability(fsType))
	if err != nil {
		return nil, err
	}
	return n.pod(id, csi.Capability(fsType)), nil
}

func (n *csiNode) pod(id string, capability *spec.VolumeCapability) *csiPod {
	base := filepath.Join(n.site.Dir, n.host.Name+"-"+id)
	p := &csiPod{n, id, base + "-staging", base, capability}
	n.site.cleanups = append(n.site.cleanups, func() error { return p.unmount(context.Background()) })
	return p
}

func (p *csiPod) attach(ctx context.Context) error {
	return errorOnly(p.site.controller.ControllerPublishVolume(ctx,
		&spec.ControllerPublishVolumeRequest{VolumeId: p.id, NodeId: p.host.Name, VolumeCapability: p.capability}))
}

func (p *csiPod) detach(ctx context.Context) error {
	return errorOnly(p.site.controller.ControllerUnpublishVolume(ctx, &spec.ControllerUnpublishVolumeRequest{VolumeId: p.id, NodeId: p.host.Name}))
}

func (p *csiPod) delete(ctx context.Context) error {
	return errors.Join(p.unmount(ctx), p.detach(ctx), errorOnly(p.site.controller.DeleteVolume(ctx, &spec.DeleteVolumeRequest{VolumeId: p.id})))
}

func (p *csiPod) start(ctx context.Context) error {
	if err := p.attach(ctx); err != nil {
		return err
	}
	if _, err := p.NodeStageVolume(ctx, &spec.NodeStageVolumeRequest{VolumeId: p.id, StagingTargetPath: p.staging, VolumeCapability: p.capability}); err != nil {
		return err
	}
	return errorOnly(p.NodePublishVolume(ctx,
		&spec.NodePublishVolumeRequest{VolumeId: p.id, StagingTargetPath: p.staging, TargetPath: p.path, VolumeCapability: p.capability}))
}

func (p *csiPod) unpublish(ctx context.Context) error {
	return errorOnly(p.NodeUnpublishVolume(ctx, &spec.NodeUnpublishVolumeRequest{VolumeId: p.id, TargetPath: p.path}))
}

func (p *csiPod) unmount(ctx context.Context) error {
	return errors.Join(p.unpublish(ctx), errorOnly(p.NodeUnstageVolume(ctx, &spec.NodeUnstageVolumeRequest{VolumeId: p.id, StagingTargetPath: p.staging})))
}

// expand returns the size that the pod sees afterwards.
func (p *csiPod) expand(ctx context.Context, size int64) (int64, error) {
	want := &spec.CapacityRange{RequiredBytes: size}
	err := errors.Join(errorOnly(p.site.controller.ControllerExpandVolume(ctx, &spec.ControllerExpandVolumeRequest{VolumeId: p.id, CapacityRange: want})),
		errorOnly(p.NodeExpandVolume(ctx, &spec.NodeExpandVolumeRequest{VolumeId: p.id, VolumePath: p.path, CapacityRange: want})))
	if err != nil {
		return 0, err
	}
	stats, err := p.NodeGetVolumeStats(ctx, &spec.NodeGetVolumeStatsRequest{VolumeId: p.id, VolumePath: p.path})
	if err != nil {
		return 0, err
	}
	return stats.GetUsage()[0].GetTotal(), nil
}

// open opens the raw device, or a file in the file system.
func (p *csiPod) open() (*os.File, error) {
	if p.capability.GetBlock() != nil {
		return os.OpenFile(p.path, os.O_RDWR, 0)
	}
	return os.OpenFile(filepath.Join(p.path, "data"), os.O_RDWR|os.O_CREATE, 0o600)
}

const csiRecordSize = 4096

func csiRecord(index int64, version string) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%7d %-8s", index, version), csiRecordSize/16)
}

// put writes a record durably.
func (p *csiPod) put(index int64, version string) error {
	f, err := p.open()
	if err != nil {
		return err
	}
	return errors.Join(errorOnly(f.WriteAt(csiRecord(index, version), index*csiRecordSize)), f.Sync(), f.Close())
}

// verify compares the first records, which it reads from the volume and not from the page cache.
func (p *csiPod) verify(count int64, version string) error {
	f, err := p.open()
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return err
	}
	got := make([]byte, csiRecordSize)
	for i := range count {
		if _, err := io.ReadFull(f, got); err != nil {
			return err
		}
		if !bytes.Equal(got, csiRecord(i, version)) {
			return fmt.Errorf("record %d is %.16q, and should be version %s", i, got, version)
		}
	}
	return nil
}
