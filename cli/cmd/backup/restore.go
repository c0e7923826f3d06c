package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/image"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

type restoreOptions struct {
	repositoryFlags
	to, file, format, cluster, before string
	all, latest, volumesOnly, dryRun  bool
	attributes                        attr.Values
	salvage, skipDeleted              bool
	into, exclude                     []string
}

func restoreCommand(env *cmdutil.Env) *cobra.Command {
	var o restoreOptions
	cmd := &cobra.Command{
		Use: "restore {PATH[@BACKUP] [--to NAME | --file FILE] | --all}", Short: "Restore a volume, a file, a directory or a whole cluster",
		Long: `Restore a backup, by default the latest, to a new volume in any cluster. The volume gets the
attributes, labels and snapshot schedule of the original. Attribute flags override the recorded
values. An existing volume or file is never overwritten.

If several volumes have had the name, specify the ID of a backup, the UUID of the volume, or latest
after the @. A directory is restored as it was at one instant, with its files, links, owners and
modes, and with the volumes below it.

Until the restore completes, the volume has the status importing and cannot be opened. If the
restore is interrupted, run the same command again to resume, or delete the volume.

With --file, the command writes a sparse image file and needs no cluster. The file is named
FILE.partial until it is complete. Formats other than raw require qemu-img.

With --all, the command restores every volume of a lost cluster with its directories, quotas, iSCSI
target and NBD exports. It uses the newest backup of each volume whose consistency group is
complete. Targets are restored stopped, and their CHAP passwords must be set again. Exports with
their own address become active at once, so use --volumes-only while the original cluster runs.

Volumes that their schedule has passed over were probably deleted. They are restored last, or left
out with --skip-deleted. A volume that does not fit does not keep the others from being restored.

A restore is refused if an existing directory may belong to another tenant than the one that was
backed up under its name. To use that directory, name it with --to, or with --into for --all.`,
		Example: `  pstorage -c pcs1 backup restore db@3fa1 --to db-old --repo s3://backups/pcs1 --password-file key
  pstorage backup restore db --file db.qcow2 --repo s3://backups/pcs1 --password-file key
  pstorage -c pcs1 backup restore ct/101 --to ct/101-old --repo /mnt/backups --password-file key
  pstorage -c pcs2 backup restore --all --before '2026-12-24 03:00' --repo /mnt/b --password-file key`,
		Args: o.check,
		RunE: func(cmd *cobra.Command, args []string) error {
			before, err := cmdutil.ParsePastTime("--before", o.before, time.Now().UTC())
			if err != nil {
				return err
			}
			return o.with(cmd, env, func(ctx context.Context, r *admin.Repository) error {
				if r = r.Before(before); o.all {
					return o.restoreAll(ctx, env, r)
				}
				if o.salvage {
					r = r.Salvaging()
				}
				return o.restoreOne(ctx, env, r, args[0])
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.to, "to", "", "`NAME` of the new volume (default: the original name)")
	flags.StringVar(&o.file, "file", "", "restore to the image `FILE` instead of a volume")
	flags.StringVar(&o.format, "format", "", "file `FORMAT`: "+strings.Join(image.Names(), ", ")+" (default: by extension, otherwise raw)")
	_ = cmd.RegisterFlagCompletionFunc("format", cobra.FixedCompletions(image.Names(), cobra.ShellCompDirectiveNoFileComp))
	flags.StringVar(&o.before, "before", "", "use only backups from before `TIME`: an age (8h, 2d), or a date and time in UTC")
	flags.BoolVar(&o.all, "all", false, "restore all volumes of a cluster")
	flags.BoolVar(&o.latest, "latest", false, "with --all, use the newest backups even if their group is incomplete")
	flags.BoolVar(&o.volumesOnly, "volumes-only", false, "with --all, restore no targets or exports, and none of their access restrictions")
	flags.StringArrayVar(&o.into, "into", nil, "with --all, restore into the existing `DIRECTORY` of that name; can be repeated")
	flags.BoolVar(&o.skipDeleted, "skip-deleted", false, "with --all, leave out the volumes that were probably deleted")
	flags.StringArrayVar(&o.exclude, "exclude", nil, "with --all, leave out the backups at or below `PATH`; can be repeated")
	flags.BoolVar(&o.dryRun, "dry-run", false, "with --all, only list the backups that would be restored")
	flags.BoolVar(&o.salvage, "salvage", false, salvageUsage)
	clusterFlag(cmd, &o.cluster)
	o.addAsOf(cmd)
	o.add(cmd)
	o.addBandwidth(cmd)
	cmdutil.AttributeFlags(cmd, &o.attributes)
	return cmd
}

func (o *restoreOptions) check(cmd *cobra.Command, args []string) error {
	toVolume, toFile := cmd.Flags().Changed("to"), cmd.Flags().Changed("file")
	switch {
	case o.all && (len(args) > 0 || toVolume || toFile):
		return cmdutil.Usagef("--all restores every volume under its original name; omit the backup, --to and --file")
	case o.all && o.salvage:
		return cmdutil.Usagef("--salvage applies to one backup; run --all first, and then salvage each volume that has failed")
	case !o.all && (o.latest || o.volumesOnly || o.dryRun || len(o.into) > 0):
		return cmdutil.Usagef("--latest, --volumes-only, --into and --dry-run require --all")
	case !o.all && (o.skipDeleted || len(o.exclude) > 0):
		return cmdutil.Usagef("--skip-deleted and --exclude require --all")
	case slices.Contains(o.exclude, ""):
		return cmdutil.Usagef("the path of --exclude is empty")
	case toVolume && o.to == "", toFile && o.file == "", slices.Contains(o.into, ""):
		return cmdutil.Usagef("the name of the destination is empty")
	case cmd.Flags().Changed("before") && o.before == "":
		return cmdutil.Usagef("the time of --before is empty")
	case toFile && (toVolume || len(o.attributes) > 0):
		return cmdutil.Usagef("--file cannot be combined with --to or with volume attributes")
	case !toFile && o.format != "":
		return cmdutil.Usagef("--format requires --file")
	case o.all:
		return nil
	}
	return cmdutil.Exactly("VOLUME")(cmd, args)
}

func (o *restoreOptions) restoreOne(ctx context.Context, env *cmdutil.Env, r *admin.Repository, name string) (err error) {
	var result views.Restored
	progress := volumeProgress(env)
	if o.file != "" {
		warn := func(text string) { env.Warn([]string{text}) }
		result, err = r.WithWarnings(warn).RestoreToFile(ctx, name, o.file, admin.RestoreFileOptions{Cluster: o.cluster, Format: o.format, Progress: progress})
	} else {
		result, err = env.Admin().RestoreBackup(ctx, r, name, admin.RestoreOptions{To: o.to, Cluster: o.cluster, Attributes: o.attributes, Progress: progress})
	}
	if err == nil {
		for _, member := range result.Members {
			sayRestored(env, member)
		}
		sayRestored(env, result)
	}
	return showRestored(env, r, result, err)
}

func (o *restoreOptions) restoreAll(ctx context.Context, env *cmdutil.Env, r *admin.Repository) error {
	plan, err := r.PlanRestoreAll(ctx, o.cluster, o.latest)
	if err == nil {
		err = plan.Omit(o.exclude, o.skipDeleted)
	}
	if err != nil {
		return err
	}
	if env.Warn(plan.Warnings); o.dryRun {
		if !env.JSON {
			defer fmt.Fprintln(env.Err, "nothing was restored; repeat the command without --dry-run to restore these backups")
		}
		return cmdutil.Show(env, plan.Backups(), nil, print.BackupTable)
	}
	results, err := env.Admin().RestoreAll(ctx, plan, admin.RestoreAllOptions{Attributes: o.attributes, VolumesOnly: o.volumesOnly, Into: o.into,
		Progress: volumeProgress(env), Done: func(result views.Restored) { sayRestored(env, result) }})
	if len(results) == 0 {
		return err
	}
	return errors.Join(err, env.ShowJSON(results, nil))
}

func sayRestored(env *cmdutil.Env, r views.Restored) {
	switch created := r.Backup.Created.Format(time.DateTime); {
	case r.Error != "": // the command's error lists it
	case r.Existed:
		env.Say("%s was already restored from %s", r.Volume, r.Backup.At())
	case r.File != "":
		env.Say("restored %s of %s UTC to file %s", r.Backup.At(), created, r.File)
	case r.Backup.Directory:
		env.Say("restored %s of %s UTC to %s", r.Backup.At(), created, r.Volume)
	default:
		env.Say("restored %s of %s UTC to volume %s", r.Backup.At(), created, r.Volume)
	}
}
