package target

import (
	"context"
	"fmt"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/ploop/namespace"
)

// maskInterval is how often a connection without an export checks for host groups on its LUN.
const maskInterval = 10 * time.Second

// errMasked counts as a lost lease, after which each front end must open the device again.
var errMasked = fmt.Errorf("the LUN has been limited to host groups%.0w", block.ErrLostLease)

// watchMask fails the requests to a snapshot, or to the files of a ploop disk, once their LUN has
// host groups. The LUN's target cannot do that, because any host serves them. Access continues
// while the leader does not answer.
func (u *volumeHandle) watchMask(info block.VolumeInfo) {
	e := u.sharedVolume
	isDisk := namespace.IsDisk(e.path)
	isSnapshot := e.file == 0 && !isDisk
	if !isSnapshot && !isDisk && !e.isFile {
		return
	}
	ctx, stop := context.WithCancel(e.volumes.ctx)
	u.stopWatch = stop
	go func() {
		for !u.masked.Load() && retry.Wait(ctx.Done(), maskInterval) {
			u.masked.Store(isSnapshot && e.volumes.isMaskedSnapshot(ctx, info.ID) || e.volumes.isInMaskedDisk(ctx, info.Name))
		}
	}()
}

func (v *Volumes) isMaskedSnapshot(ctx context.Context, id [16]byte) bool {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	reply, err := v.meta.OpenSnapshot(ctx, &metapb.OpenSnapshotRequest{Id: id[:], ReadsParent: true})
	return err == nil && reply.Masked
}

func (v *Volumes) isInMaskedDisk(ctx context.Context, name string) bool {
	if !mayBeInDisk(name) {
		return false
	}
	rules, err := v.exportRules(ctx, true)
	return err == nil && inMaskedDisk(rules, name)
}
