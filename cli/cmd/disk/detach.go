package disk

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/cli/provision"
	"pstorage/cli/systemd"
	"pstorage/cs"
	"pstorage/internal/english"
)

type detachOptions struct {
	plan  plan.Options
	force bool
}

func detachCommand(env *cmdutil.Env) *cobra.Command {
	var o detachOptions
	cmd := &cobra.Command{
		Use: "detach ID|PATH", Short: "Unmount a disk with its data, to move it to another host",
		Long: `Stop a disk's chunk server, apply and delete its write journal, unmount the disk, and forget it on
this host. The server stays in the cluster. Run "disk add" on the new host within 5 minutes, or its
replicas are rebuilt meanwhile. If the disk has already moved, this host only forgets it.

The command refuses if some chunks have no other available replica, or while the replicas of another
host's disk are missing. With --force, I/O may wait until the disk is back.`,
		Example: "  pstorage disk detach 1026",
		Args:    cmdutil.Exactly("ID"),
		RunE:    env.RunE(o.run),
	}
	o.plan.AddFlags(cmd)
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "detach the disk even if some chunks become unavailable")
	return cmd
}

func (o *detachOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	local, err := findLocal(ctx, env, args[0])
	if err != nil {
		return err
	}
	status, err := clusterStatus(ctx, env)
	if err != nil {
		return err
	}
	for _, s := range local.of(provision.Metadata) {
		m, err := localMetadata(env, status, s.Dir)
		if err != nil {
			return err
		}
		if m.isMember() && host.ClusterName(s.Dir) != "" {
			return errMetadataStays(args[0], m)
		} else if m.isMember() && !m.isUp() {
			local.warnings = append(local.warnings, fmt.Sprintf(`metadata server %[1]d has left with the disk; run "pstorage rm-mds %[1]d"`, s.ID),
				replaceMetadataAdvice)
		}
	}
	var steps plan.Plan
	for _, s := range local.of(provision.ChunkServer) {
		stop, err := o.stopSteps(ctx, env, s)
		if err == nil && !o.force && provision.Running(s.Dir) {
			err = checkOtherHosts(status, s.ID)
		}
		if steps = append(steps, stop...); err != nil {
			return err
		}
	}
	return local.leave(ctx, steps, o.plan, "detached")
}

// checkOtherHosts refuses to take a server's replicas away while those of another host are missing.
// A server that is merely inactive has not been rebuilt, even if no chunk counts as degraded yet.
func checkOtherHosts(status views.Status, id uint64) error {
	i := slices.IndexFunc(status.CS, func(c views.CS) bool { return uint64(c.ID) == id })
	if i < 0 || !isUp(status.CS[i]) || status.CS[i].Replicas == 0 {
		return nil
	}
	for _, c := range status.CS {
		missing := c.Status == "inactive" || c.Status == "offline" && status.Chunks.Healthy < status.Chunks.Total
		if missing && c.Replicas > 0 && c.Host != status.CS[i].Host {
			return provision.Refusef("chunk server %d on host %s is down, so writes may block without chunk server %d; start it, "+
				"wait for its rebuild, or use --force", c.ID, c.HostName(), id)
		}
	}
	return nil
}

func (o *detachOptions) stopSteps(ctx context.Context, env *cmdutil.Env, s host.Service) (plan.Plan, error) {
	old, err := findOld(ctx, env, fmt.Sprint(s.ID))
	if err != nil {
		return nil, err
	}
	moved := old.hasMoved()
	if old.isReadable() && !moved && !o.force {
		removal, err := old.removal(ctx)
		if err != nil {
			return nil, err
		}
		if removal.Lost > 0 {
			return nil, provision.Refusef("chunk server %d holds the only available replica of %s; use --force to let their I/O wait "+
				"until the disk is back", s.ID, english.Count(removal.Lost, "chunk"))
		}
	}
	title := fmt.Sprintf("stop the daemon in %s", s.Dir)
	if !moved && old.state.Journal > 0 {
		title += ", and apply and delete its write journal"
	}
	return plan.Plan{{Title: title, Run: func(ctx context.Context, _ plan.Progress) error {
		if err := provision.Stop(ctx, env, systemd.ChunkServer(s.Dir), s.Dir); err != nil || moved {
			return err
		}
		if info, _ := cs.Journal(s.Dir); info == nil || info.Damage != nil { // the new host reports a journal that is missing
			return nil
		}
		return cs.DropJournal(s.Dir)
	}}}, nil
}
