package leader

import (
	"context"

	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// Space tells how much space files take, and how much more of each the servers can take. The second
// is unknown while a server is away that may soon be back, or has not reported its replicas yet.
// Without it the cluster would seem almost full after each change of leader. Space also grants and
// estimates space for background work.
func (l *Leader) Space(_ context.Context, in *metapb.SpaceRequest) (*metapb.SpaceReply, error) {
	if len(in.Files) > maxChunks {
		return nil, Status(invalid("%d files requested; the maximum is %d", len(in.Files), maxChunks))
	}
	out := &metapb.SpaceReply{}
	err := l.View(func(v *fsm.View) (err error) {
		set := config.Parse(v.Config())
		if in.Placement != nil {
			if out.Placement, err = l.placeable(v, set, in.Placement); err != nil {
				return err
			}
		}
		if in.Claim != nil {
			if out.Grant, err = newSpaceBudget(l, v, set).grant(in.Claim); err != nil {
				return err
			}
		}
		if in.Demand != nil && !l.awaitsServersIn(v) {
			if out.Estimate, err = newSpaceBudget(l, v, set).estimate(in.Demand); err != nil {
				return err
			}
		}
		if len(in.Files) == 0 || !l.monitor.Space.AllReported(v, set) {
			return nil
		}
		spaceOf := l.monitor.Space.Of(v, set)
		for _, id := range in.Files {
			if f, err := v.File(id); err == nil {
				out.Files = append(out.Files, spaceOf(f))
			}
		}
		return nil
	})
	return out, Status(err)
}
