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
	"pstorage/cli/provision"
	"pstorage/internal/english"
)

type removeOptions struct {
	wait, cancel, force, yes bool
}

// RemoveCommand returns `pstorage rm-cs`.
func RemoveCommand(env *cmdutil.Env) *cobra.Command {
	var o removeOptions
	cmd := &cobra.Command{
		Use: "rm-cs [--wait] [--cancel] [-f] ID [ID...]", Short: "Drain chunk servers and remove them from the cluster",
		Long: `Remove chunk servers from the cluster. Run "pstorage stat" to find their IDs.

A running server is released: its replicas move to other servers without any loss of redundancy.
When the server is empty, it is dropped and its daemon exits. The release continues in the
background. Use --wait to follow it, or --cancel to stop it. Replicas that have already moved do not
move back.

The command refuses a release if the remaining servers cannot hold all the data. With -f, the
release starts anyway and waits for you to add servers. A server that holds no data is dropped
immediately, after a confirmation if you are at a terminal.

If a server is offline and its data is permanently lost, -f drops it immediately, and the cluster
rebuilds its replicas from other servers. Chunks that have no other replica are lost, and the
command shows their number before it asks for confirmation. Reads from a lost chunk fail until it is
overwritten, but the rest of the volume remains usable.

A dropped server cannot rejoin the cluster. Delete its directory, and use make-cs to create a new
one.`,
		Example: `  pstorage -c pcs1 rm-cs --wait 1028
  pstorage -c pcs1 rm-cs --cancel 1028
  pstorage -c pcs1 rm-cs -f 1027`,
		ValidArgsFunction: cmdutil.CompleteFrom(env, (*admin.Client).ChunkServers, describeID),
		RunE:              env.RunE(o.run),
	}
	cmd.Flags().BoolVar(&o.wait, "wait", false, "show progress and wait until the servers are dropped")
	cmd.Flags().BoolVar(&o.cancel, "cancel", false, "cancel the release and keep the servers in the cluster")
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "drop offline servers immediately, and release running ones even if "+
		"free space is insufficient")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip confirmation")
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
		return cmdutil.Usagef("--cancel cannot be combined with -f or --wait")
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
		return "remains in the cluster"
	case o.force && !s.Active():
		return "was dropped"
	case s.Chunks == 0:
		return "holds no chunks and will be dropped immediately"
	}
	return fmt.Sprintf("is releasing: %s to move", english.Count(s.Chunks, "chunk"))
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
	advice := "you can delete its directory"
	if why := provision.WhyKeepDropped(ctx, env); why != "" {
		advice = "keep its directory, because " + why
	}
	for _, id := range ids {
		env.Say("chunk server %d was dropped; %s", id, advice)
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
			return nil, cmdutil.Usagef("invalid chunk server ID %q; run \"pstorage stat\" to list the IDs", arg)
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
