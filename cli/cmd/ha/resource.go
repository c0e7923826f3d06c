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
	part("volume", "a `VOLUME` that the host holds")
	part("mount", "a volume that is mounted, `VOLUME:FOLDER[:TYPE[:OPTIONS]]`")
	part("address", "an IP `ADDRESS[/PREFIX][%INTERFACE]`; by default on the interface in whose subnet it is")
	part("unit", "a systemd `UNIT`, which must not be enabled itself")
	part("script", "the path of a `PROGRAM` that is called with start, stop or check")
	flags.StringSliceVar(&o.nodes, "nodes", nil, "`HOST`s where it may be, by name or ID, apart by commas; none: anywhere")
	flags.Int32Var(&o.priority, "priority", 0, "resources with a higher one are moved first")
	flags.StringVar(&o.role, "role", "", "`ROLE` that a host needs to have it")
	flags.BoolVar(&o.stopped, "stopped", false, "it is not to run")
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
		Use: "add RESOURCE --PART...", Short: "Add a resource: something that one host at a time serves",
		Long: `Add a resource of the parts that are named. They are started in this order, each when the one before it works, and stopped in reverse. iSCSI targets need no resource of their
own: each that runs on a host that takes part is one.`,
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
		Long: `Change a resource. What is not named stays as it is; if any part is named, all have to be. Of an iSCSI target only nodes, priority and role can be set here. The rest is the
target's (pstorage-iscsi set).`,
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
		return cmdutil.Usagef("nothing to set")
	}
	r, err := env.Admin().SetResource(ctx, name, o.given(cmd))
	return cmdutil.Show(env, r, err, print.HADetails)
}

func infoCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "info RESOURCE", Short: "Show all about a resource: its parts, and why it has moved",
		Long:    "Show all about a resource: its parts in the order in which they start, where it is, and when and why it has moved.",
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
		Use: "del RESOURCE", Short: "Stop a resource, and forget it",
		Long:    "Stop a resource, and forget it. Its volumes stay. Of an iSCSI target this forgets what was set here, and nothing stops.",
		Example: "  shaman -c pcs1 del nfs",
		Args:    cmdutil.Exactly("RESOURCE"), ValidArgsFunction: cmdutil.First(completeResources(env)),
		RunE: func(cmd *cobra.Command, args []string) error {
			return env.Admin().DeleteResource(cmd.Context(), args[0])
		},
	}
}

func cleanupCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "cleanup-broken [RESOURCE]", Short: "Try broken resources again",
		Long: "Try a broken resource again, or all of them, after what was wrong was mended. " +
			"A resource is broken when no host could start it, or when it has moved too often.",
		Example: "  shaman -c pcs1 cleanup-broken",
		Args:    cmdutil.AtMost(1), ValidArgsFunction: cmdutil.First(completeResources(env)),
		RunE: env.RunE(runCleanup),
	}
}

func runCleanup(ctx context.Context, env *cmdutil.Env, args []string) error {
	names, err := env.Admin().RetryResources(ctx, strings.Join(args, ""))
	return showNames(env, "tried_again", names, err, "%s is tried again")
}
