package admin

import (
	"context"
	"errors"
	"slices"

	"pstorage/admin/views"
	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// flattenObstacles returns the snapshots of a clone, including deleted ones that are still being
// merged. removable means that some are system snapshots, that all others are deleted, and that no
// clone keeps a layer from merging.
func (c *Client) flattenObstacles(ctx context.Context, path string) (all []*metapb.Snapshot, removable bool) {
	reply, _ := callMeta(ctx, c, metapb.MetaClient.ListSnapshots, &metapb.ListSnapshotsRequest{Path: path}) // the caller reports its refusal
	for _, s := range reply.GetSnapshots() {
		if dispensable := s.Deleting || metapb.IsSystemSnapshot(s); !dispensable || len(s.Clones) > 0 {
			return nil, false
		}
	}
	return reply.GetSnapshots(), slices.ContainsFunc(reply.GetSnapshots(), func(s *metapb.Snapshot) bool { return metapb.IsSystemSnapshot(s) })
}

// withoutSystemSnapshots repeats a request to flatten a clone while only system snapshots and
// deleted ones are in its way. It deletes the former, and waits for all layers to merge.
func (c *Client) withoutSystemSnapshots(ctx context.Context, path string, request func() error) error {
	for first := true; ; first = false {
		err := request()
		if !errors.Is(err, fsm.ErrHasSnapshots) {
			return err
		}
		if errors.Is(err, fsm.ErrMerging) {
			if first {
				c.notify(Waiting, "flattening starts once the deleted snapshots of %s have merged", path[1:])
			}
		} else if all, removable := c.flattenObstacles(ctx, path); !removable {
			return request() // the last layer may have merged meanwhile
		} else if err := c.deleteObstacles(ctx, all); err != nil {
			return err
		}
		if err := retry.Sleep(ctx, flattenInterval); err != nil {
			return err
		}
	}
}

func (c *Client) deleteObstacles(ctx context.Context, all []*metapb.Snapshot) error {
	for _, s := range all {
		if s.Deleting {
			continue
		}
		name := views.NewSnapshot(s).At()
		_, err := callMeta(ctx, c, metapb.MetaClient.DeleteSnapshot, &metapb.DeleteSnapshotRequest{Id: s.Id})
		if err = c.explainSnapshot("delete snapshot "+name, err); err != nil && CodeOf(err) != NotFound {
			return err
		}
		owner := "mirror"
		if metapb.IsBackupSnapshot(s) {
			owner = "backup"
		}
		c.notify(Info, "deleted %s, which a %s had kept; flattening starts once its layer has merged", name, owner)
	}
	return nil
}
