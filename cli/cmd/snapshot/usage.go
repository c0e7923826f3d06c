package snapshot

import (
	"context"
	"io"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/metapb"
)

func snapshotUsageCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "usage VOLUME", Short: "Show how much snapshots hold, and what was written for each",
		Long: `Show, by 4 KiB block and exactly, how much data each snapshot of a volume shows, how much of that was written since the one before it, and the space that takes on all replicas together. What
the volume has since its newest snapshot is not among it: pstorage stat VOLUME.`,
		Example: "  pstorage -c pcs1 snapshot usage demo",
		Args:    cmdutil.Exactly("VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := cmdutil.VolumePath(args[0])
			if err != nil {
				return err
			}
			return cmdutil.WithSignals(cmd, func(ctx context.Context) error {
				shown, err := usage(ctx, env, path)
				if err != nil {
					return ExplainSnapshot(env, "usage of "+args[0], err)
				}
				return env.Show(shown, func(w io.Writer) error { return print.UsageTable(w, shown) })
			})
		},
	}
}

// usage computes how much each snapshot of a volume holds.
func usage(ctx context.Context, env *cmdutil.Env, path string) (shown []views.Usage, err error) {
	meta, closer, err := env.Connect()
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	f, err := env.Lookup(ctx, meta, path)
	if err != nil {
		return nil, err
	}
	reply, err := meta.ListSnapshots(ctx, &metapb.ListSnapshotsRequest{Path: path})
	if err != nil {
		return nil, err
	}
	client, err := env.Admin().BlockClient()
	if err != nil {
		return nil, err
	}
	defer client.Close()
	open := map[string]*blockstore.Snapshot{} // by UUID
	for _, s := range reply.GetSnapshots() {
		now, err := client.OpenSnapshot(ctx, path, SnapshotUUID(s))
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
			written, err = backup.Data(ctx, ChangedSince(now, before), now.Size())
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

// ChangedSince returns a function that compares two snapshots of a volume.
func ChangedSince(s, since *blockstore.Snapshot) backup.Changed {
	return func(ctx context.Context, offset, length int64, most int) ([]block.Extent, error) {
		list, err := s.Changed(ctx, since, offset, length, most)
		out := make([]block.Extent, len(list))
		for i, c := range list {
			out[i] = block.Extent{Offset: c.Offset, Length: c.Length, Allocated: c.Changed, Zero: c.Zero}
		}
		return out, err
	}
}

// SnapshotUUID returns a snapshot's id as text. The import opens it by that, since another snapshot
// may get its name meanwhile.
func SnapshotUUID(s *metapb.Snapshot) string {
	id, _ := uuid.FromBytes(s.GetId())
	return id.String()
}
