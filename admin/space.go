package admin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"time"

	"pstorage/admin/size"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/internal/catalog"
	"pstorage/internal/stall"
	"pstorage/meta/metapb"
)

const spaceAdvice = "add chunk servers, or delete volumes or snapshots"

var errNoSpaceToSpare = errors.New("the remaining free space is kept for clients' writes; " + spaceAdvice)

// spaceCheck compares background work with the space that the cluster can spare for it.
type spaceCheck struct{ c *Client }

// estimate returns nil if the leader cannot tell. The work pauses in time anyway.
func (s spaceCheck) estimate(ctx context.Context, d *metapb.SpaceDemand) *metapb.SpaceEstimate {
	reply, _ := callMeta(unconditional(ctx), s.c, metapb.MetaClient.Space, &metapb.SpaceRequest{Demand: d})
	return reply.GetEstimate()
}

// shortage returns the estimate if the work would not fit, and the user can be warned.
func (s spaceCheck) shortage(ctx context.Context, d *metapb.SpaceDemand) *metapb.SpaceEstimate {
	if s.c.config.Notify == nil {
		return nil
	}
	if e := s.estimate(ctx, d); e.GetNeeded() > e.GetSpare() {
		return e
	}
	return nil
}

// warn warns of work that would not fit. It refuses nothing, because the need is an estimate.
func (s spaceCheck) warn(ctx context.Context, what string, d *metapb.SpaceDemand) {
	if e := s.shortage(ctx, d); e != nil {
		s.report(what, describeShortage(e))
	}
}

func (s spaceCheck) report(what, shortage string) {
	s.c.notify(Warning, "%s %s. It will pause until you %s", what, shortage, spaceAdvice)
}

// warnOfData is warn for data that is to be written to a volume.
func (s spaceCheck) warnOfData(ctx context.Context, what, path string, bytes int64) {
	if bytes > 0 {
		s.warn(ctx, what, &metapb.SpaceDemand{Volume: volumeQuery(path), Bytes: uint64(bytes)})
	}
}

// storedBytes returns the space that a regular file takes, and 0 for anything else.
func storedBytes(info fs.FileInfo, err error) int64 {
	if err != nil || !info.Mode().IsRegular() {
		return 0
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return min(info.Size(), st.Blocks*512)
	}
	return info.Size()
}

func describeShortage(e *metapb.SpaceEstimate) string {
	return "needs about " + size.Format(e.Needed) + " of disk space, but the cluster can spare only " + size.Format(e.Spare)
}

func volumeQuery(path string) *metapb.PlacementQuery { return &metapb.PlacementQuery{Path: path} }

// reportPause warns that work has paused. It fails after timeout, unless that is 0.
func (s spaceCheck) reportPause(what string, timeout time.Duration) {
	outcome := "It resumes when you " + spaceAdvice
	if timeout > 0 {
		outcome = fmt.Sprintf("It fails in %v unless you %s", timeout, spaceAdvice)
	}
	s.c.notify(Warning, "%s: paused, because the remaining free space is kept for clients' writes. %s", what, outcome)
}

// warnOfPausedFlattening reports whether it has warned. It asks the leader, because any client may
// be the one that copies the data.
func (s spaceCheck) warnOfPausedFlattening(ctx context.Context, what string) bool {
	if s.c.config.Notify == nil {
		return false
	}
	reply, _ := callMeta(unconditional(ctx), s.c, metapb.MetaClient.Status, &metapb.StatusRequest{})
	for _, c := range reply.GetConditions() {
		if c.Code == catalog.WorkPaused.String() && strings.Contains(c.What, "flattening") {
			s.reportPause(what, 0)
			return true
		}
	}
	return false
}

// background returns a volume as a device whose writes pause while only the headroom is left. They
// fail after a pause of timeout, unless that is 0.
func (s spaceCheck) background(ctx context.Context, what string, v *blockstore.Volume, timeout time.Duration) block.Device {
	warned := false
	return v.Background(ctx, func(paused time.Duration) error {
		if timeout > 0 && paused >= timeout {
			return errNoSpaceToSpare
		}
		if !warned {
			warned = true
			s.reportPause(what, timeout)
		}
		stall.Progress(ctx)
		return nil
	})
}
