package hosts

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/plan"
)

// forcedWait is how long a forced maintenance waits for what may be unable to move.
const forcedWait = 10 * time.Second

type maintenanceOptions struct {
	plan  plan.Options
	force bool
}

func maintenanceCommand(env *cmdutil.Env) *cobra.Command {
	var o maintenanceOptions
	cmd := &cobra.Command{
		Use: "maintenance HOST on|off", Short: "Prepare a host for a reboot or repair, or return it to service",
		Long: `Start or end the maintenance of a host.

"on" moves the host's highly available targets and the metadata leader to other hosts, and keeps
them there. It then reports whether you can shut the host down. Repeat the command to check that
again. The host's replicas are not rebuilt elsewhere while it is down, except for chunks that are at
their last replica.

The command refuses if I/O would stop without the host, or if another storage host is in
maintenance. It does not stop guests that run on the host.

"off" waits until the host's daemons are up and its replicas are current. You can then continue
with the next host. Targets do not move back automatically.`,
		Example:           "  pstorage host maintenance b3 on\n  pstorage host maintenance b3 off",
		Args:              cmdutil.Exactly("HOST", "on|off"),
		ValidArgsFunction: cmdutil.InTurn(completeHosts(env), cobra.FixedCompletions([]string{"on", "off"}, cobra.ShellCompDirectiveNoFileComp)),
		RunE:              env.RunE(o.run),
	}
	cmd.Flags().BoolVarP(&o.force, "force", "f", false, "start the maintenance even if I/O may stop while the host is down")
	o.plan.AddFlags(cmd)
	return cmd
}

func (o *maintenanceOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	on := args[1] == "on"
	if !on && args[1] != "off" {
		return cmdutil.Usagef("the second argument must be on or off, not %q", args[1])
	}
	checked, err := env.Admin().SetMaintenance(ctx, args[0], on, admin.MaintenanceOptions{Force: o.force, DryRun: true})
	if err != nil {
		return err
	}
	warn(env, checked)
	h := checked.Host
	if err := o.steps(env.Admin(), h, on).Run(ctx, env, o.plan); err != nil || o.plan.DryRun {
		return err
	}
	now, err := env.Admin().HostStatus(ctx, h.ID)
	if err != nil {
		return err
	}
	return o.report(env, now, on)
}

// report says what holds now, which may differ from the result of the wait.
func (o *maintenanceOptions) report(env *cmdutil.Env, h views.HostStatus, on bool) error {
	switch {
	case on != (h.State == "maintenance"):
		return admin.Errorf(admin.Changed, "another request has changed the state of host %s to %q", h.Name, h.State)
	case on && h.Waiting == "":
		return env.Print(h, "host %s is in maintenance and can be shut down", h.Name)
	case on && o.force:
		return env.Print(h, "host %s is in maintenance, but I/O may stop if you shut it down; the cluster is %s", h.Name, h.Waiting)
	case on:
		return admin.Errorf(admin.Unavailable, "do not shut host %s down yet; the cluster is %s", h.Name, h.Waiting)
	case h.Waiting != "":
		return env.Print(h, "host %s is in service, but not in sync: %s", h.Name, h.Waiting)
	}
	return env.Print(h, "host %s is in service, and its replicas are current", h.Name)
}

func (o *maintenanceOptions) steps(c *admin.Client, h views.HostStatus, on bool) plan.Plan {
	set := plan.Step{Title: "end the maintenance of host " + h.Name, Run: func(ctx context.Context, _ plan.Progress) error {
		_, err := c.SetMaintenance(ctx, h.ID, on, admin.MaintenanceOptions{Force: o.force})
		return err
	}}
	wait := plan.Step{Title: "resync the host's replicas", Run: func(ctx context.Context, progress plan.Progress) error {
		return c.AwaitResync(ctx, h.ID, texts(progress))
	}}
	if on {
		set.Title = "start the maintenance of host " + h.Name
		wait = plan.Step{Title: "move targets and leadership to other hosts", Run: func(ctx context.Context, progress plan.Progress) error {
			return o.awaitMoves(ctx, c, h.ID, progress)
		}}
	}
	if on == (h.State == "maintenance") {
		return plan.Plan{wait}
	}
	return plan.Plan{set, wait}
}

func (o *maintenanceOptions) awaitMoves(ctx context.Context, c *admin.Client, host string, progress plan.Progress) error {
	if !o.force {
		return c.AwaitMaintenance(ctx, host, admin.DefaultDrainWait, texts(progress))
	}
	err := c.AwaitMaintenance(ctx, host, forcedWait, texts(progress))
	if admin.CodeOf(err) == admin.Unavailable {
		progress("%v", err)
		return nil
	}
	return err
}
