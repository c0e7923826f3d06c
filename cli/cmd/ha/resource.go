package ha

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/hapb"
)

// resourceOptions are the flags of add and set.
type resourceOptions struct {
	parts    []*hapb.Part
	nodes    []string
	priority int32
	role     string
	stopped  bool
}

func (o *resourceOptions) flags(cmd *cobra.Command) {
	flags := cmd.Flags()
	part := func(kind, usage string) { // all kinds share a list, so the flags give the order of the parts
		flags.Func(kind, "part: "+usage, func(text string) error {
			p, err := admin.ParseResourcePart(kind, text)
			o.parts = append(o.parts, p)
			return err
		})
	}
	part("volume", "`VOLUME` whose lease the active host holds")
	part("mount", "volume to mount, as `VOLUME:DIRECTORY[:TYPE[:OPTIONS]]`")
	part("address", "floating IP `ADDRESS[/PREFIX][%INTERFACE]` (default interface: the one in its subnet)")
	part("unit", "systemd `UNIT` to run; the unit must not be enabled")
	part("script", "absolute path of a `PROGRAM` that accepts start, stop and check")
	flags.StringSliceVar(&o.nodes, "nodes", nil, "comma-separated names or IDs of the allowed `HOST`s (default: all)")
	flags.Int32Var(&o.priority, "priority", 0, "resources with a higher priority move first")
	flags.StringVar(&o.role, "role", "", "`ROLE` that a host must have to run the resource")
	flags.BoolVar(&o.stopped, "stopped", false, "keep the resource stopped")
}

// given returns the flags that are on the command line.
func (o *resourceOptions) given(cmd *cobra.Command) admin.ResourceOptions {
	return admin.ResourceOptions{
		Parts: o.parts, Nodes: cmdutil.IfGiven(cmd, "nodes", o.nodes), Priority: cmdutil.IfGiven(cmd, "priority", o.priority),
		Role: cmdutil.IfGiven(cmd, "role", o.role), Stopped: cmdutil.IfGiven(cmd, "stopped", o.stopped),
	}
}

func addCommand(env *cmdutil.Env) *cobra.Command {
	var o resourceOptions
	cmd := &cobra.Command{
		Use: "add RESOURCE --PART...", Short: "Add a resource that runs on one host at a time",
		Long: `Add a resource that consists of volumes, mounts, IP addresses, systemd units and scripts. The parts
start in the order given, each after the previous one is running, and stop in reverse order.

You do not need to add iSCSI targets. Every target that runs on a member host is a resource
automatically.`,
		Example: "  shaman -c pcs1 add nfs --mount data:/srv/data:ext4 --unit nfs-server --address 192.168.10.50\n" +
			"  shaman -c pcs1 add db --volume db --script /usr/local/bin/db --nodes host1,host2",
		Args: cmdutil.Exactly("RESOURCE"),
		RunE: func(cmd *cobra.Command, args []string) error { return o.add(cmd.Context(), env, cmd, args[0]) },
	}
	o.flags(cmd)
	return cmd
}

func (o *resourceOptions) add(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command, name string) error {
	r, err := env.Admin().AddResource(ctx, name, o.given(cmd))
	return cmdutil.Show(env, r, err, print.HADetails)
}

func setCommand(env *cmdutil.Env) *cobra.Command {
	var o resourceOptions
	cmd := &cobra.Command{
		Use: "set RESOURCE [--PART...] [--priority N] [--nodes HOST,...]", Short: "Change a resource",
		Long: `Change the settings of a resource. Settings that you omit keep their values. To change the parts,
specify the complete list.

For an iSCSI target, only --nodes, --priority and --role apply. Use "pstorage-iscsi set" for its
other settings.`,
		Example: "  shaman -c pcs1 set nfs --priority 5\n  shaman -c pcs1 set iscsi:iqn.2014-04.com.pstorage:test1 " +
			"--nodes host1,host2\n  shaman -c pcs1 set nfs --stopped=false",
		Args: cmdutil.Exactly("RESOURCE"), ValidArgsFunction: cmdutil.First(completeResources(env)),
		RunE: func(cmd *cobra.Command, args []string) error { return o.set(cmd.Context(), env, cmd, args[0]) },
	}
	o.flags(cmd)
	return cmd
}

func (o *resourceOptions) set(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command, name string) error {
	if cmd.Flags().NFlag() == 0 {
		return cmdutil.Usagef("nothing to change: specify at least one setting")
	}
	r, err := env.Admin().SetResource(ctx, name, o.given(cmd))
	return cmdutil.Show(env, r, err, print.HADetails)
}

func infoCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "info RESOURCE", Short: "Show a resource and its failover history",
		Long:    "Show the parts of a resource in start order, its current host, and when and why it moved.",
		Example: "  shaman -c pcs1 info iscsi:iqn.2014-04.com.pstorage:test1",
		Args:    cmdutil.Exactly("RESOURCE"), ValidArgsFunction: cmdutil.First(completeResources(env)),
		RunE: func(cmd *cobra.Command, args []string) error { return runInfo(cmd.Context(), env, args[0]) },
	}
}

func runInfo(ctx context.Context, env *cmdutil.Env, name string) error {
	r, err := env.Admin().Resource(ctx, name)
	return cmdutil.Show(env, r, err, print.HADetails)
}

func delCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "del RESOURCE", Aliases: []string{"delete", "rm", "remove"}, Short: "Stop and delete a resource",
		Long: "Stop a resource and delete its definition. Its volumes are not deleted.\n\n" +
			"For an iSCSI target, the command only clears the settings made with \"shaman set\". The target keeps\n" +
			"running.",
		Example: "  shaman -c pcs1 del nfs",
		Args:    cmdutil.Exactly("RESOURCE"), ValidArgsFunction: cmdutil.First(completeResources(env)),
		RunE: func(cmd *cobra.Command, args []string) error {
			return env.Admin().DeleteResource(cmd.Context(), args[0])
		},
	}
}

func cleanupCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "cleanup-broken [RESOURCE]", Short: "Retry broken resources",
		Long: "Retry one broken resource, or all of them, without a pause. A resource is marked broken when it\n" +
			"keeps failing. It is then retried on another host at least once a minute, until it works.",
		Example: "  shaman -c pcs1 cleanup-broken",
		Args:    cmdutil.AtMost(1), ValidArgsFunction: cmdutil.First(completeResources(env)),
		RunE: env.RunE(runCleanup),
	}
}

func runCleanup(ctx context.Context, env *cmdutil.Env, args []string) error {
	names, err := env.Admin().RetryResources(ctx, strings.Join(args, ""))
	return showNames(env, "tried_again", names, err, "retrying %s")
}
