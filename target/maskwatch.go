package target

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strings"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/chanmutex"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/ploop/descriptor"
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
	if e.file != 0 && !e.isFile { // an ordinary volume cannot become a LUN while it is in use
		return
	}
	ctx, stop := context.WithCancel(e.volumes.ctx)
	u.stopWatch = stop
	go func() {
		for !u.masked.Load() && retry.Wait(ctx.Done(), maskInterval) {
			u.masked.Store(e.isMasked(ctx, info))
		}
	}()
}

// isMasked asks by ID, because a volume or a directory can be renamed while it is open.
func (e *sharedVolume) isMasked(ctx context.Context, info block.VolumeInfo) bool {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	v, node := e.volumes, cmp.Or(e.directory, e.file)
	if node == 0 {
		reply, err := v.meta.OpenSnapshot(ctx, &metapb.OpenSnapshotRequest{Id: info.ID[:], ReadsParent: true})
		return err == nil && (reply.Masked || v.isInMaskedDisk(ctx, reply.GetSnapshot().GetPath()))
	}
	f, err := v.meta.Lookup(ctx, &metapb.LookupRequest{Id: node})
	if f.GetDirectory() {
		return v.isInMaskedDisk(ctx, path.Join(f.Path, descriptor.Name))
	}
	return err == nil && v.isInMaskedDisk(ctx, f.Path)
}

func (v *Volumes) isInMaskedDisk(ctx context.Context, file string) bool {
	name := strings.TrimPrefix(file, "/")
	return mayBeInDisk(name) && inMaskedDisk(v.masks.get(ctx, v), name)
}

// maskCache lets all connections of a host share one listing, for which the leader reads all LUNs.
type maskCache struct {
	mu    chanmutex.Mutex
	asked time.Time
	rules *metapb.ListExportsReply
}

// get returns nil if the leader does not answer. The listing is newer than the caller's connection,
// which is at least maskInterval old.
func (c *maskCache) get(ctx context.Context, v *Volumes) *metapb.ListExportsReply {
	if c.mu.LockContext(ctx) != nil {
		return nil
	}
	defer c.mu.Unlock()
	if now := time.Now(); now.Sub(c.asked) >= maskInterval/2 {
		rules, err := v.exportRules(ctx, true)
		if err != nil {
			return nil
		}
		c.asked, c.rules = now, rules
	}
	return c.rules
}
