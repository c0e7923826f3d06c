package mds

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

type acceptOptions struct{ yes, dryRun bool }

// AcceptRecoveryCommand returns `pstorage accept-recovery`.
func AcceptRecoveryCommand(env *cmdutil.Env) *cobra.Command {
	var o acceptOptions
	cmd := &cobra.Command{
		Use: "accept-recovery", Short: "Accept the result of mds-recover and resume deletions",
		Long: `List the volumes that are doubtful after mds-recover, and accept them as they are. Check their data,
sizes and names first, and start every chunk server.

Until then, the cluster repairs redundancy but frees no space. It does not merge deleted snapshots,
expire snapshots, backups or the trash, pack chunks, rebalance, or run mirrors. You can therefore
still run mds-recover on a newer copy of the metadata. Afterward, data that the metadata does not
refer to is deleted, and each entry of the trash has its full retention time again.`,
		Example: "  pstorage -c pcs1 accept-recovery --dry-run\n  pstorage -c pcs1 accept-recovery",
		Args:    cmdutil.Exactly(), RunE: env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip confirmation")
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "only list the doubtful volumes")
	return cmd
}

func (o *acceptOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	plan, err := admin.PlanAcceptance(ctx, env.Admin())
	switch {
	case err != nil:
		return err
	case !plan.Review.Pending:
		return env.Result(plan.Review, nil, "no recovery is waiting to be accepted")
	case o.dryRun:
		return cmdutil.Show(env, plan.Review, nil, writeReview)
	}
	if !o.yes {
		if err := writeReview(env.Err, plan.Review); err != nil {
			return err
		}
		if err := env.Confirm(plan.Question(), "-y"); err != nil {
			return err
		}
	}
	return env.Result(plan.Review, plan.Do(ctx), "accepted the recovered metadata")
}

func writeReview(w io.Writer, r views.Review) error {
	err := print.List(w, []string{"VOLUME", "DOUBT"}, r.Volumes, func(v views.DoubtfulVolume) []string { return []string{v.Name, v.Doubt} })
	if err == nil && r.More {
		_, err = fmt.Fprintln(w, `The list is incomplete; "pstorage ls" shows the status of each volume.`)
	}
	if err == nil && r.OrphanedPacks+r.KeptPacks > 0 {
		_, err = fmt.Fprintf(w, "Packs without a chunk: %d to be deleted, %d kept until their volumes are deleted.\n", r.OrphanedPacks, r.KeptPacks)
	}
	return err
}
