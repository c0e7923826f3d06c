package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/internal/english"
)

type removeOptions struct {
	yes, force, deferred, keepSnapshots bool
	ifUUID                              string
}

// RemoveCommand returns the command rm.
func RemoveCommand(env *cmdutil.Env) *cobra.Command {
	var o removeOptions
	cmd := &cobra.Command{
		Use: "rm NAME...", Aliases: []string{"delete", "remove"}, Short: "Delete volumes or empty directories",
		Long: `Delete volumes with all their data and snapshots, or delete empty directories. The command asks for
confirmation once before it deletes any volume. Without a terminal, it requires --yes or --force.
A volume with the trash attribute can be restored for that long, unless the cluster needs its space
earlier; see "pstorage help trash".

A volume that is in use or has protected snapshots can be deleted only with --force. An
attachment causes only a warning. Deleting a directory revokes the API tokens confined to it.

A volume that has clones can be deleted only with --defer, and only while it is not in use. Its name
and its share of quotas are released immediately. The data that the clones need stays until the last
of them is deleted or flattened, and is listed by "pstorage ls --pending". With --keep-snapshots,
the snapshots also outlive the volume. Refer to them by UUID to clone, export or delete them.

Names are processed in order. If one cannot be deleted, the command continues with the rest, reports
every failure, and exits with the code of the first. With --json and several names, it prints the
outcome for each name.`,
		Example: `  pstorage -c pcs1 rm demo
  pstorage -c pcs1 rm logs/web logs/db logs --yes
  pstorage -c pcs1 rm template --defer
  pstorage -c pcs1 rm demo --force    # clients that have it open get I/O errors`,
		Args: cmdutil.AtLeast("NAME"), ValidArgsFunction: env.CompleteNames(true, true),
		PreRun: func(cmd *cobra.Command, _ []string) {
			if cmd.Flags().Changed("if-uuid") { // a script may pass an empty value by mistake, which must match no volume
				o.ifUUID = cmp.Or(o.ifUUID, "none")
			}
		},
		RunE: env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip confirmation")
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "skip confirmation and delete volumes even if they are in use")
	cmd.Flags().BoolVar(&o.deferred, "defer", false, "delete volumes that have clones, and free their data later")
	cmd.Flags().BoolVar(&o.keepSnapshots, "keep-snapshots", false, "keep the snapshots; implies --defer")
	cmd.Flags().StringVar(&o.ifUUID, "if-uuid", "", "delete the volume only if it has this `UUID`")
	return cmdutil.WithClaimsFlag(cmd)
}

// removal is the outcome for one name.
type removal struct {
	Name    string     `json:"name"`
	Deleted bool       `json:"deleted"`
	Code    admin.Code `json:"code,omitempty"`
	Error   string     `json:"error,omitempty"`

	plan *admin.RemoveVolumePlan // nil if the lookup failed
	err  error
}

func (o *removeOptions) run(ctx context.Context, env *cmdutil.Env, names []string) error {
	all, err := o.plan(ctx, env, names)
	if question := removalQuestion(all); question != "" && !o.yes && !o.force {
		err = env.Confirm(question, "--yes (or --force)")
	}
	if err != nil {
		return err
	}
	for _, r := range all {
		if r.plan != nil {
			if warning := r.plan.Warning(); warning != "" && (o.yes || o.force) {
				fmt.Fprintln(env.Err, "warning:", views.Printable(warning))
			}
			done := "deleted %s"
			if r.plan.ToTrash() {
				done = "moved %s to the trash"
			}
			r.err = env.Done(env.Admin().RemoveVolume(ctx, r.plan), done, r.Name)
		}
		if r.Deleted = r.err == nil; !r.Deleted {
			r.Code, r.Error = admin.CodeOf(r.err), r.err.Error()
		}
	}
	if len(names) == 1 {
		return all[0].err
	}
	return errors.Join(removalError(all), env.ShowJSON(all, nil))
}

// plan looks up each name once. It gives up if the cluster is unreachable, since every
// further name would wait for the same timeout.
func (o *removeOptions) plan(ctx context.Context, env *cmdutil.Env, names []string) (all []*removal, _ error) {
	for _, name := range names {
		r := &removal{Name: strings.Trim(name, "/")}
		if slices.ContainsFunc(all, func(other *removal) bool { return other.Name == r.Name }) {
			continue
		}
		r.plan, r.err = env.Admin().PlanRemoveVolume(admin.If(ctx, admin.Condition{Volume: name, UUID: o.ifUUID}), name)
		if admin.CodeOf(r.err) == admin.Unavailable {
			return nil, r.err
		}
		if r.plan != nil {
			r.plan.Force, r.plan.Defer, r.plan.KeepSnapshots = o.force, o.deferred, o.keepSnapshots
		}
		all = append(all, r)
	}
	return all, nil
}

// removalQuestion returns one question about all volumes, or nothing if no data would be lost.
func removalQuestion(all []*removal) string {
	volumes := slices.DeleteFunc(slices.Clone(all), func(r *removal) bool { return r.plan == nil || r.plan.Question() == "" })
	switch len(volumes) {
	case 0:
		return ""
	case 1:
		return volumes[0].plan.Question()
	}
	var text strings.Builder
	for _, r := range volumes {
		fmt.Fprintf(&text, "  %s\n", views.Printable(r.plan.Summary()))
	}
	if !slices.ContainsFunc(volumes, func(r *removal) bool { return !r.plan.ToTrash() }) {
		return fmt.Sprintf("%sMove these %d volumes to the trash?", &text, len(volumes))
	}
	if volumes[0].plan.KeepSnapshots {
		return fmt.Sprintf("%sDelete these %d volumes and keep only their snapshots?", &text, len(volumes))
	}
	return fmt.Sprintf("%sDelete these %d volumes and all their data?", &text, len(volumes))
}

// removalError lists all failures. It has the codes of the first.
func removalError(all []*removal) error {
	failed := slices.DeleteFunc(slices.Clone(all), func(r *removal) bool { return r.Deleted })
	if len(failed) == 0 {
		return nil
	}
	reasons := strings.Join(views.Map(failed, func(r *removal) string { return r.Error }), "\n  ")
	return admin.Errorf(failed[0].Code, "%d of %s could not be deleted:\n  %s", len(failed), english.Count(len(all), "name"), reasons)
}
