package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/internal/stall"
)

func createCommand(env *cmdutil.Env) *cobra.Command {
	var f repositoryFlags
	var o admin.CreateBackupOptions
	cmd := &cobra.Command{
		Use: "create {VOLUME[@SNAPSHOT] | DIRECTORY}...", Short: "Back up volumes",
		Long: `Back up volumes, which can be in use. A directory selects all volumes below it, and / selects the
whole cluster. --label restricts the selection, or selects from the whole cluster if no name is
given. The volumes are backed up at the same instant and form a consistency group.

A directory with files of a mount or a ploop disk gets a backup of its own, whose name ends with a
slash. It holds the names, owners, modes, links and small files of that instant.

Each volume keeps one snapshot per repository, which "snapshot list" shows as (backup). The next
backup reads only the blocks that have changed since. If you delete that snapshot, the next backup
reads the whole volume but still uploads only the changes.

If a volume fails, the command backs up the others and exits with the code of the first failure. An
interrupted backup leaves earlier backups intact, and the next one reuses its uploaded data.`,
		Example: `  pstorage -c pcs1 backup create db wal --repo s3://backups/pcs1 --password-file key
  pstorage -c pcs1 backup create db@monday --repo /mnt/backups --password-file key
  pstorage -c pcs1 backup create --label env=prod --bwlimit 50M --repo /mnt/b --password-file key`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(o.Labels) > 0 {
				return nil
			}
			return cmdutil.AtLeast("VOLUME")(cmd, args)
		},
		ValidArgsFunction: env.CompleteNames(true, true),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cmdutil.WithSignals(cmd, func(ctx context.Context) error { return f.backUp(ctx, env, args, o) })
		},
	}
	f.add(cmd)
	f.addBandwidth(cmd)
	cmd.Flags().StringArrayVar(&o.Labels, "label", nil, "select only volumes with this label, as `KEY[=VALUE]` (can be repeated)")
	return cmd
}

// backUp reports to the cluster if the repository cannot be opened, or the backup stalls. The
// command may run unattended.
func (f *repositoryFlags) backUp(ctx context.Context, env *cmdutil.Env, names []string, o admin.CreateBackupOptions) error {
	location, err := f.options(ctx, env)
	if err != nil {
		return err
	}
	err = stall.Start(ctx, func(ctx context.Context) error {
		r, err := admin.OpenRepository(ctx, location)
		if err == nil {
			return runCreate(ctx, env, r, names, o)
		}
		if admin.CodeOf(err) != admin.Invalid {
			env.Admin().RecordFailedBackups(ctx, location, names, o.Labels, err)
		}
		return err
	}).Wait(admin.BackupTimeout)
	if errors.Is(err, stall.Err) {
		env.Admin().RecordFailedBackups(ctx, location, names, o.Labels, err)
		return fmt.Errorf("the backup has stalled: %w; check the repository, its mount, and the volumes", err)
	}
	return err
}

func runCreate(ctx context.Context, env *cmdutil.Env, r *admin.Repository, names []string, o admin.CreateBackupOptions) error {
	var created []views.Backup
	o.Progress = volumeProgress(env)
	o.Done = func(result admin.BackupResult) {
		if b := result.Backup; result.Err == nil {
			created = append(created, b)
			env.Say("created backup %s (%s read, %s uploaded)", b.At(), size.Format(uint64(b.Read)), size.Format(uint64(b.Uploaded)))
		}
	}
	_, err := env.Admin().CreateBackups(ctx, r, names, o)
	if len(created) == 0 {
		return err
	}
	return errors.Join(err, env.ShowJSON(created, nil))
}

func listCommand(env *cmdutil.Env) *cobra.Command {
	var f repositoryFlags
	cmd := &cobra.Command{
		Use: "list [VOLUME | DIRECTORY]...", Aliases: []string{"ls"}, Short: "List the backups in a repository",
		Long: `List the backups of the specified volumes, or of all volumes, oldest first. DATA is the amount that
a restore writes, and ADDED is the amount that the backup uploaded. Backups with the same GROUP were
taken at the same instant. This command needs no cluster.`,
		Example: "  pstorage backup list --repo s3://backups/pcs1 --password-file key\n" +
			"  pstorage backup list db --json --repo /mnt/backups --password-file key",
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.with(cmd, env, func(ctx context.Context, r *admin.Repository) error {
				list, err := r.Backups(ctx, args...)
				return cmdutil.Show(env, list, err, print.BackupTable)
			})
		},
	}
	f.add(cmd)
	f.addAsOf(cmd)
	return cmd
}
