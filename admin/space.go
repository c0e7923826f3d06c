package admin

import (
	"context"
	"sync"

	"pstorage/admin/size"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/internal/stall"
	"pstorage/meta/metapb"
)

const spaceAdvice = "add chunk servers, or delete volumes or snapshots"

// spaceCheck compares background work with the space that the cluster can spare for it.
type spaceCheck struct{ c *Client }

// shortage returns the estimate if the work would not fit. It returns nil if the leader cannot
// tell, since the work pauses in time anyway.
func (s spaceCheck) shortage(ctx context.Context, d *metapb.SpaceDemand) *metapb.SpaceEstimate {
	reply, _ := callMeta(unconditional(ctx), s.c, metapb.MetaClient.Space, &metapb.SpaceRequest{Demand: d})
	if e := reply.GetEstimate(); e.GetNeeded() > e.GetSpare() {
		return e
	}
	return nil
}

// warn warns of work that would not fit. It refuses nothing, because the need is an estimate.
func (s spaceCheck) warn(ctx context.Context, what string, d *metapb.SpaceDemand) {
	if s.c.config.Notify == nil {
		return
	}
	if e := s.shortage(ctx, d); e != nil {
		s.c.notify(Warning, "%s %s. It will pause until you %s", what, describeShortage(e), spaceAdvice)
	}
}

func describeShortage(e *metapb.SpaceEstimate) string {
	return "needs about " + size.Format(e.Needed) + " of disk space, but the cluster can spare only " + size.Format(e.Spare)
}

func volumeQuery(path string) *metapb.PlacementQuery { return &metapb.PlacementQuery{Path: path} }

// background returns a volume as a device whose writes pause while only the headroom is left.
func (s spaceCheck) background(ctx context.Context, what string, v *blockstore.Volume) block.Device {
	var once sync.Once
	return v.Background(ctx, func() error {
		once.Do(func() {
			s.c.notify(Warning, "%s is paused, because the remaining free space is kept for clients' writes. It resumes when you %s", what, spaceAdvice)
		})
		stall.Progress(ctx)
		return nil
	})
}
