package api

import (
	"context"
	"fmt"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"pstorage/admin/views"
)

// VolumeUsage is the space of a volume in bytes, measured block by block.
type VolumeUsage struct {
	Size      int64  `json:"size"`
	Data      int64  `json:"data" doc:"The current contents, without unwritten and discarded blocks."`
	Unique    int64  `json:"unique" doc:"The part of data that was written since the newest snapshot."`
	Shared    int64  `json:"shared" doc:"The rest of data, which belongs to snapshots or to the source of a clone."`
	Snapshots int64  `json:"snapshot_bytes" doc:"Older data that only the volume's snapshots keep."`
	Replicas  uint32 `json:"replicas_norm"`
	Space     int64  `json:"space" doc:"The space on all replicas."`
}

// SnapshotUsage is the space of a snapshot in bytes, measured block by block.
type SnapshotUsage struct {
	Name    string    `json:"name"`
	UUID    string    `json:"uuid"`
	Created time.Time `json:"created"`
	Data    int64     `json:"data" doc:"Its contents, without unwritten and discarded blocks."`
	Written *int64    `json:"written,omitempty" doc:"The part that was written since the previous snapshot. Absent if that is unknown."`
	Space   *int64    `json:"space,omitempty" doc:"The space of that part on all replicas."`
}

// maxScans is how many measurements a server runs for confined tokens, and as many for the others.
const maxScans = 4

// byScan is by for a route that reads the block tables of a whole volume from the chunk servers.
// One tenant gets only one scan at a time, and tenants cannot take those of the administrators.
func byScan[In, Out any](serve func(*caller, context.Context, *In) (*Out, error)) handler {
	return func(a *API, h huma.API, op huma.Operation) {
		by(func(c *caller, ctx context.Context, in *In) (*Out, error) {
			done, err := a.admitScan(c.scope)
			if err != nil {
				return nil, err
			}
			defer done()
			return serve(c, ctx, in)
		})(a, h, op)
	}
}

func (a *API) admitScan(s scope) (done func(), _ error) {
	class, own := fmt.Sprint("scans of confined tokens: ", s.confined()), "scans in /"+string(s)
	done = func() { a.running.add(class, -1); a.running.add(own, -1) }
	ofClass, ofTenant := a.running.add(class, 1), a.running.add(own, 1)
	if ofClass > maxScans || s.confined() && ofTenant > 1 {
		done()
		return nil, problem(rateLimited, "too many usage measurements are running: the limits are %d, and 1 for the tokens of a directory", maxScans)
	}
	return done, nil
}

func (c *caller) getVolumeUsage(ctx context.Context, in *struct{ VolumePath }) (*reply[VolumeUsage], error) {
	v, err := c.volume(ctx, in.Volume)
	if err != nil {
		return nil, err
	}
	all, err := c.admin.VolumeUsage(ctx, v.Name)
	if err != nil {
		return nil, missing(err, "volume", in.Volume)
	}
	u := all[0]
	return &reply[VolumeUsage]{VolumeUsage{u.Size, u.Data, u.Unique, u.Shared, u.SnapshotBytes, u.ReplicasNorm, u.Space}}, nil
}

// listSnapshotUsage has one page, because measuring a part of the list would save little.
func (c *caller) listSnapshotUsage(ctx context.Context, in *struct{ VolumePath }) (*reply[Page[SnapshotUsage]], error) {
	v, err := c.volume(ctx, in.Volume)
	if err != nil {
		return nil, err
	}
	all, err := c.admin.SnapshotUsage(ctx, v.Name)
	return newPage(views.Map(all, func(u views.Usage) SnapshotUsage {
		return SnapshotUsage{u.Name, u.UUID, u.CreatedAt, u.Data, u.Written, u.Space}
	}), ""), missing(err, "volume", in.Volume)
}
