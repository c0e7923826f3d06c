package volume

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/internal/english"
)

// TrashCommand returns the command trash.
func TrashCommand(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "trash", Short: "List, restore and purge deleted volumes",
		Long: `With the attribute trash=TIME, a deleted volume keeps its data, snapshots and UUID for that long, and
a rollback keeps the state that it replaces. The attribute is inherited, and is off unless set.

The trash is not a backup. When the cluster needs their space, the oldest entries are purged early.`,
		Example: "  pstorage -c pcs1 set-attr / trash=24h\n  pstorage -c pcs1 trash list\n  pstorage -c pcs1 trash restore db",
	}
	cmd.AddCommand(trashListCommand(env), trashRestoreCommand(env), trashPurgeCommand(env))
	return cmd
}

func completeTrash(env *cmdutil.Env) cobra.CompletionFunc {
	list := func(c *admin.Client, ctx context.Context) ([]views.TrashEntry, error) { return c.ListTrash(ctx, "") }
	return cmdutil.CompleteFrom(env, list, func(e views.TrashEntry) string { return e.Name })
}

func trashListCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list [NAME]", Aliases: []string{"ls"}, Short: "List the trash, the oldest first",
		Long:    "List the trash, the oldest first. With NAME, list only what had that name or was below it.",
		Example: "  pstorage -c pcs1 trash list\n  pstorage -c pcs1 trash list vms --json",
		Args:    cmdutil.AtMost(1), ValidArgsFunction: cmdutil.First(completeTrash(env)),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			list, err := env.Admin().ListTrash(ctx, cmp.Or(args...))
			return cmdutil.Show(env, list, err, print.TrashTable)
		}),
	}
}

type trashRestoreOptions struct {
	admin.RestoreTrashOptions
	yes bool
}

func trashRestoreCommand(env *cmdutil.Env) *cobra.Command {
	var o trashRestoreOptions
	cmd := &cobra.Command{
		Use: "restore NAME", Short: "Restore a deleted volume, or undo a rollback",
		Long: `Restore a volume or file with its data, snapshots and UUID. NAME can also be an ID or a UUID. If
several entries have the name, the command lists them, and you specify one by its ID. The name of a
directory restores everything that was deleted in it, such as a ploop disk.

Restoring the state before a rollback undoes the rollback, after a confirmation. The volume must not
be in use, and its present state goes to the trash. With --to, the earlier state becomes a clone,
and the volume stays as it is.`,
		Example: "  pstorage -c pcs1 trash restore db\n  pstorage -c pcs1 trash restore trash-12 --to db-old",
		Args:    cmdutil.Exactly("NAME"), ValidArgsFunction: cmdutil.First(completeTrash(env)),
		RunE: env.RunE(o.run),
	}
	cmd.Flags().StringVar(&o.To, "to", "", "restore under the name `NEW`")
	cmd.Flags().BoolVar(&o.NewUUID, "new-uuid", false, "assign a new UUID if a newer volume has the original one")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip confirmation")
	return cmdutil.WithClaimsFlag(cmd)
}

func (o *trashRestoreOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	plan, err := env.Admin().PlanRestoreTrash(ctx, args[0], o.RestoreTrashOptions)
	if err == nil && plan.Question() != "" && !o.yes {
		err = env.Confirm(plan.Question(), "--yes (or --to)")
	}
	if err != nil {
		return err
	}
	if o.yes && plan.Warning() != "" {
		fmt.Fprintln(env.Err, "warning:", views.Printable(plan.Warning()))
	}
	restored, err := env.Admin().RestoreTrash(ctx, plan)
	for _, r := range restored {
		env.Say("restored %s", views.Printable(r.Name))
	}
	return env.ShowJSON(restored, err)
}

func trashPurgeCommand(env *cmdutil.Env) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "purge [NAME...]", Short: "Delete entries of the trash permanently",
		Long: `Delete entries of the trash permanently, and free their space. Without NAME, empty the whole trash.
NAME can also be an ID, a UUID or a directory. The command asks for confirmation. Without a
terminal, it requires --yes.`,
		Example:           "  pstorage -c pcs1 trash purge db\n  pstorage -c pcs1 trash purge --yes",
		Args:              cobra.ArbitraryArgs,
		ValidArgsFunction: completeTrash(env),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, names []string) error {
			plan, err := env.Admin().PlanPurgeTrash(ctx, names...)
			if err == nil && plan.Question() != "" && !yes {
				err = env.Confirm(plan.Question(), "--yes")
			}
			if err != nil {
				return err
			}
			count := len(plan.Entries)
			err = env.Done(env.Admin().PurgeTrash(ctx, plan), "purged %d %s", count, english.Agree(count, "{entry|entries}"))
			return env.ShowJSON(plan.Entries, err)
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "skip confirmation")
	return cmd
}
