package scrub

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/internal/english"
)

type recoverOptions struct{ yes bool }

// RecoverPackedCommand returns `pstorage recover-packed`.
func RecoverPackedCommand(env *cmdutil.Env) *cobra.Command {
	var o recoverOptions
	cmd := &cobra.Command{
		Use: "recover-packed VOLUME", Short: "Recover lost blocks from erasure-coded or compressed data",
		Long: `Replace the lost blocks of a volume and its snapshots by their content at the time of packing. The
cluster keeps the shards of a chunk for this when it loses all replicas, or when I/O errors make too
many shards unreadable. It deletes them once no block is lost, so a recovery can be repeated.

Blocks that were written between packing and the loss return to older data, so check the volume's
file system or database afterward. Blocks that were written since the loss are kept. Blocks with too
few shards remain lost. The next backup and the next mirror transfer read the whole volume.

The volume must not be in use. The recovery continues if the command is interrupted, and
acknowledge-loss cancels it.`,
		Example: "  pstorage -c pcs1 recover-packed archive",
		Args:    cmdutil.Exactly("VOLUME"), ValidArgsFunction: cmdutil.First(env.CompleteVolumes), RunE: env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip confirmation")
	return cmd
}

func (o *recoverOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	plan, err := env.Admin().PlanPackRecovery(ctx, args[0])
	if err != nil {
		return err
	}
	if plan.Packs == 0 {
		return env.Result(plan.Volume, nil, "%s has no packed data to recover", args[0])
	}
	if !o.yes {
		if err := env.Confirm(plan.Question(), "-y"); err != nil {
			return err
		}
	}
	if _, err := plan.Start(ctx); err != nil {
		return err
	}
	v, err := plan.Wait(ctx)
	if err == nil && v.Lost > 0 {
		return admin.Errorf(admin.Damaged, "%s still has %s that its packs could not supply; restore the data from a backup",
			args[0], english.Count(v.Lost, "lost block"))
	}
	return env.Result(v, err, "recovered %s from %s", args[0], english.Count(plan.Packs, "pack"))
}
