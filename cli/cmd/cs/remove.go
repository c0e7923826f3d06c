package cs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
)

type removeOptions struct {
	wait, cancel, force, yes bool
}

// RemoveCommand returns `pstorage rm-cs`.
func RemoveCommand(env *cmdutil.Env) *cobra.Command {
	var o removeOptions
	cmd := &cobra.Command{
		Use: "rm-cs [--wait] [--cancel] [-f] ID [ID...]", Short: "Take chunk servers out of the cluster",
		Long: `Take chunk servers out of the cluster. stat shows the ids. A server that is up is released: its data are copied to the others, and never fewer copies
are kept than wanted; when nothing is left on it, it is dropped, and its daemon ends. That goes on without this command; --wait waits for the end, --cancel
ends it, and what has been moved by then stays where it is. A dropped server never comes back: its folder can be removed, and make-cs makes a new one.

This is refused if the other servers could not hold everything. With -f it begins all the same, and waits for new servers.

A server that is not up, and whose data are lost for good, is dropped at once with -f: what it had is copied from other servers.
One that has no data is dropped at once: on a terminal it asks before.
Chunks of which nobody else has a copy are lost, and it says how many these are before it asks. Reading them fails then, until they are written again;
the rest of their volumes goes on.`,
		Example: `  pstorage -c pcs1 rm-cs --wait 1028
  pstorage -c pcs1 rm-cs --cancel 1028
  pstorage -c pcs1 rm-cs -f 1027`,
		ValidArgsFunction: cmdutil.CompleteFrom(env, (*admin.Client).ChunkServers, describeID),
		RunE:              env.RunE(o.run),
	}
	cmd.Flags().BoolVar(&o.wait, "wait", false, "wait until they are empty and dropped, and show how far that is")
	cmd.Flags().BoolVar(&o.cancel, "cancel", false, "let servers that are being released stay")
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "drop those that are lost for good; release the others although there is no room")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "do not ask")
	return cmd
}

func (o *removeOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	ids, err := serverIDs(args)
	if err != nil {
		return err
	}
	var servers []views.Removal
	switch {
	case o.cancel && (o.force || o.wait):
		return cmdutil.Usagef("--cancel goes with neither -f nor --wait")
	case o.cancel:
		servers, err = env.Admin().CancelRelease(ctx, ids)
	default:
		servers, err = o.release(ctx, env, ids)
	}
	if err != nil {
		return err
	}
	if o.wait {
		return awaitRelease(ctx, env, ids)
	}
	return env.Show(servers, func(w io.Writer) (err error) {
		for _, s := range servers {
			_, err = fmt.Fprintf(w, "chunk server %d %s\n", s.ID, o.outcome(s))
		}
		return err
	})
}

// release asks again whenever more would be lost than was confirmed. Without a terminal it asks
// only before a drop, because a release has to be requested by name.
func (o *removeOptions) release(ctx context.Context, env *cmdutil.Env, ids []uint32) ([]views.Removal, error) {
	for {
		options := admin.ReleaseOptions{Force: o.force}
		if !o.yes && (o.force || env.Interactive) {
			plan, err := env.Admin().PlanRelease(ctx, ids, o.force)
			if err == nil && plan.Question() != "" {
				err = env.Confirm(plan.Question(), "-y")
			}
			if options.Plan = plan; err != nil {
				return nil, err
			}
		}
		if servers, err := env.Admin().ReleaseChunkServers(ctx, ids, options); !errors.Is(err, admin.ErrPlanOutdated) {
			return servers, err
		}
	}
}

func (o *removeOptions) outcome(s views.Removal) string {
	switch {
	case o.cancel:
		return "stays"
	case o.force && !s.Active():
		return "is dropped"
	case s.Chunks == 0:
		return "is releasing: 0 chunks to be moved, so it is dropped at once"
	}
	return fmt.Sprintf("is releasing: %d chunks to be moved", s.Chunks)
}

func awaitRelease(ctx context.Context, env *cmdutil.Env, ids []uint32) error {
	err := env.Admin().AwaitRelease(ctx, ids, func(p admin.ReleaseProgress) {
		if !env.JSON {
			fmt.Fprintln(env.Err, p)
		}
	})
	if err != nil {
		return err
	}
	for _, id := range ids {
		env.Say("chunk server %d is dropped; its folder can be removed", id)
	}
	return nil
}

func serverIDs(args []string) (ids []uint32, err error) {
	if len(args) == 0 {
		return nil, cmdutil.Usagef("ID is missing")
	}
	for _, arg := range args {
		id, err := strconv.ParseUint(arg, 10, 32)
		if err != nil || id == 0 {
			return nil, cmdutil.Usagef("%q is not the id of a chunk server: stat shows them", arg)
		}
		ids = append(ids, uint32(id))
	}
	return ids, nil
}

// describeID returns a server's ID for the shell, with its state and host.
func describeID(s views.CS) string {
	if s.Status == "releasing" || s.Status == "failing" {
		s.Status = "active"
	}
	return fmt.Sprintf("%d\t%s, %s", s.ID, s.Status, cmp.Or(s.Host, s.Address))
}
