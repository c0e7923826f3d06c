package cli

import (
	"context"
	"io"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/blockstore"
	"pstorage/cli/print"
	"pstorage/meta/metapb"
)

func (a *app) snapshotUsageCommand() *cobra.Command {
	return &cobra.Command{
		Use: "usage VOLUME", Short: "Show how much snapshots hold, and what was written for each",
		Long: `Show, by 4 KiB block and exactly, how much data each snapshot of a volume shows, how much of that was written since the one before it, and the space that takes on all replicas together. What
the volume has since its newest snapshot is not among it: pstorage stat VOLUME.`,
		Example: "  pstorage -c pcs1 snapshot usage demo",
		Args:    exactly("VOLUME"), ValidArgsFunction: a.completeVolumes,
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := volumePath(args[0])
			if err != nil {
				return err
			}
			return withSignals(cmd, func(ctx context.Context) error {
				shown, err := a.usage(ctx, path)
				if err != nil {
					return a.explainSnapshot("usage of "+args[0], err)
				}
				return a.show(shown, func(w io.Writer) error { return print.UsageTable(w, shown) })
			})
		},
	}
}

// usage computes how much each snapshot of a volume holds.
func (a *app) usage(ctx context.Context, path string) (shown []views.Usage, err error) {
	meta, closer, err := a.connect(a)
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	f, err := a.lookup(ctx, meta, path)
	if err != nil {
		return nil, err
	}
	reply, err := meta.ListSnapshots(ctx, &metapb.ListSnapshotsRequest{Path: path})
	if err != nil {
		return nil, err
	}
	client, err := a.newBlockClient(meta)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	open := map[string]*blockstore.Snapshot{} // by UUID
	for _, s := range reply.GetSnapshots() {
		now, err := client.OpenSnapshot(ctx, path, snapshotUUID(s))
		if err != nil {
			return nil, err
		}
		defer now.Close()
		view := views.Usage{Snapshot: views.NewSnapshot(s)}
		if view.Data, err = backup.Data(ctx, now.Extents, now.Size()); err != nil {
			return nil, err
		}
		open[view.UUID] = now
		written := view.Data
		before := open[view.Parent]
		if before != nil {
			written, err = backup.Data(ctx, changedSince(now, before), now.Size())
		}
		if err != nil {
			return nil, err
		}
		if before != nil || view.Parent == uuid.Nil.String() { // otherwise it is the first of a clone, whose writes cannot be told apart from those of the parent
			view.Count(written, int64(f.GetEffective().GetReplicasNorm()))
		}
		shown = append(shown, view)
	}
	return shown, nil
}
