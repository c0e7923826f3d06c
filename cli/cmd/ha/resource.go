package ha

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/ha/address"
	"pstorage/meta/hapb"
	"pstorage/meta/retry"
)

// partFlag adds a part of one kind to a list that all kinds share, so that the order of the flags
// is that of the parts.
type partFlag struct {
	parts *[]*hapb.Part
	parse func(text string) (*hapb.Part, error)
}

func (partFlag) String() string { return "" }
func (partFlag) Type() string   { return "string" }

// Set implements pflag.Value.
func (f partFlag) Set(text string) error {
	p, err := f.parse(text)
	if err == nil {
		*f.parts = append(*f.parts, p)
	}
	return err
}

// resourceFlags describe a resource.
type resourceFlags struct {
	parts    []*hapb.Part
	nodes    []string
	priority int32
	role     string
	stopped  bool
}

func (f *resourceFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	part := func(name, usage string, parse func(string) (*hapb.Part, error)) {
		flags.Var(partFlag{&f.parts, parse}, name, usage)
	}
	part("volume", "part: a `VOLUME` that the host holds", func(s string) (*hapb.Part, error) {
		return &hapb.Part{Part: &hapb.Part_Volume{Volume: "/" + strings.Trim(s, "/")}}, nil
	})
	part("mount", "part: a volume that is mounted, `VOLUME:FOLDER[:TYPE[:OPTIONS]]`", parseMount)
	part("address", "part: an IP `ADDRESS[/PREFIX][%INTERFACE]`; by default on the interface in whose subnet it is", func(s string) (*hapb.Part, error) {
		if _, err := address.ParsePlace(s); err != nil {
			return nil, err
		}
		return &hapb.Part{Part: &hapb.Part_Address{Address: s}}, nil
	})
	part("unit", "part: a systemd `UNIT`, which must not be enabled itself", func(s string) (*hapb.Part, error) {
		return &hapb.Part{Part: &hapb.Part_Unit{Unit: s}}, nil
	})
	part("script", "part: the path of a `PROGRAM` that is called with start, stop or check", func(s string) (*hapb.Part, error) {
		if !strings.HasPrefix(s, "/") {
			return nil, cmdutil.Usagef("a program needs its whole path, which is the same on all hosts")
		}
		return &hapb.Part{Part: &hapb.Part_Script{Script: s}}, nil
	})
	flags.StringSliceVar(&f.nodes, "nodes", nil, "`HOST`s where it may be, by name or ID, apart by commas; none: anywhere")
	flags.Int32Var(&f.priority, "priority", 0, "resources with a higher one are moved first")
	flags.StringVar(&f.role, "role", "", "`ROLE` that a host needs to have it")
	flags.BoolVar(&f.stopped, "stopped", false, "it is not to run")
}

// parseMount parses VOLUME:FOLDER[:TYPE[:OPTIONS]].
func parseMount(text string) (*hapb.Part, error) {
	fields := append(strings.SplitN(text, ":", 4), "", "")
	if len(fields) < 4 || fields[0] == "" || !strings.HasPrefix(fields[1], "/") {
		return nil, cmdutil.Usagef("%q is not VOLUME:FOLDER[:TYPE[:OPTIONS]]", text)
	}
	return &hapb.Part{Part: &hapb.Part_Mount{Mount: &hapb.Mount{Volume: strings.Trim(fields[0], "/"), At: fields[1], Type: fields[2], Options: fields[3]}}}, nil
}

// apply changes a resource by the flags that were given.
func (f *resourceFlags) apply(cmd *cobra.Command, r *hapb.Resource) {
	if len(f.parts) > 0 {
		r.Parts = f.parts
	}
	for name, set := range map[string]func(){
		"nodes":    func() { r.Nodes = f.nodes },
		"priority": func() { r.Priority = f.priority },
		"role":     func() { r.Role = f.role },
		"stopped":  func() { r.Stopped = f.stopped },
	} {
		if cmd.Flags().Changed(name) {
			set()
		}
	}
}

func shamanAddCommand(env *cmdutil.Env) *cobra.Command {
	var f resourceFlags
	cmd := &cobra.Command{
		Use: "add RESOURCE --PART...", Short: "Add a resource: something that one host at a time serves",
		Long: `Add a resource of the parts that are named. They are started in this order, each when the one before it works, and stopped in reverse. iSCSI targets need no resource of their
own: each that runs on a host that takes part is one.`,
		Example: "  shaman -c pcs1 add nfs --mount data:/srv/data:ext4 --unit nfs-server --address 192.168.10.50\n  shaman -c pcs1 add db --volume db --script /usr/local/bin/db --nodes host1,host2",
		Args:    cmdutil.Exactly("RESOURCE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(f.parts) == 0 {
				return cmdutil.Usagef("a resource needs parts: --volume, --mount, --address, --unit or --script")
			}
			r := &hapb.Resource{Name: args[0]}
			f.apply(cmd, r)
			return setResource(env, cmd, r, true)
		},
	}
	f.add(cmd)
	return cmd
}

func setResource(env *cmdutil.Env, cmd *cobra.Command, r *hapb.Resource, create bool) error {
	return withHA(env, cmd, env.Timeout, func(ctx context.Context, ha hapb.HAClient) error {
		r, err := ha.SetResource(ctx, &hapb.SetResourceRequest{Resource: r, Create: create})
		if err != nil {
			return err
		}
		return showResource(env, r)
	})
}

func showResource(env *cmdutil.Env, r *hapb.Resource) error {
	view := views.NewHAResource(r)
	return env.Show(view, func(w io.Writer) error { return print.HADetails(w, view) })
}

func shamanSetCommand(env *cmdutil.Env) *cobra.Command {
	var f resourceFlags
	cmd := &cobra.Command{
		Use: "set RESOURCE [--PART...] [--priority N] [--nodes HOST,...]", Short: "Change a resource",
		Long: `Change a resource. What is not named stays as it is; if any part is named, all have to be. Of an iSCSI target only nodes, priority and role can be set here. The rest is the
target's (pstorage-iscsi set).`,
		Example: "  shaman -c pcs1 set nfs --priority 5\n  shaman -c pcs1 set iscsi:iqn.2014-04.com.pstorage:test1 --nodes host1,host2\n  shaman -c pcs1 set nfs --stopped=false",
		Args:    cmdutil.Exactly("RESOURCE"), ValidArgsFunction: cmdutil.First(completeResources(env)),
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().NFlag() == 0 {
				return cmdutil.Usagef("nothing to set")
			}
			var now *hapb.Resource
			err := withHA(env, cmd, env.Timeout, func(ctx context.Context, ha hapb.HAClient) (err error) {
				now, err = findResource(ctx, ha, args[0])
				return err
			})
			if err != nil {
				return err
			}
			f.apply(cmd, now)
			return setResource(env, cmd, now, false)
		},
	}
	f.add(cmd)
	return cmd
}

func shamanDelCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "del RESOURCE", Short: "Stop a resource, and forget it",
		Long:    "Stop a resource, and forget it. Its volumes stay. Of an iSCSI target this forgets what was set here, and nothing stops.",
		Example: "  shaman -c pcs1 del nfs",
		Args:    cmdutil.Exactly("RESOURCE"), ValidArgsFunction: cmdutil.First(completeResources(env)),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withHA(env, cmd, env.Timeout+stopTime, func(ctx context.Context, ha hapb.HAClient) error {
				return deleteResource(ctx, ha, args[0])
			})
		},
	}
}

// stopTime is how long del waits until a resource has stopped.
const stopTime = 2 * time.Minute

// deleteResource deletes a resource once nothing of it is left on any host. What is set here of a
// target or an export is forgotten at once, as that goes on.
func deleteResource(ctx context.Context, ha hapb.HAClient, name string) error {
	if !strings.HasPrefix(name, "iscsi:") && !strings.HasPrefix(name, "nbd:") {
		r, err := findResource(ctx, ha, name)
		if err != nil {
			return err
		}
		r.Stopped = true
		if _, err := ha.SetResource(ctx, &hapb.SetResourceRequest{Resource: r}); err != nil {
			return err
		}
	}
	for {
		_, err := ha.DeleteResource(ctx, &hapb.DeleteResourceRequest{Name: name})
		if status.Code(err) != codes.FailedPrecondition || retry.Sleep(ctx, cmdutil.TargetPoll) != nil {
			return err
		}
	}
}

func shamanCleanupCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "cleanup-broken [RESOURCE]", Short: "Try broken resources again",
		Long:    "Try a broken resource again, or all of them, after what was wrong was mended. A resource is broken when no host could start it, or when it has moved too often.",
		Example: "  shaman -c pcs1 cleanup-broken",
		Args:    cmdutil.AtMost(1), ValidArgsFunction: cmdutil.First(completeResources(env)),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withHA(env, cmd, env.Timeout, func(ctx context.Context, ha hapb.HAClient) error {
				reply, err := ha.CleanupBroken(ctx, &hapb.CleanupBrokenRequest{Name: strings.Join(args, "")})
				if err != nil {
					return err
				}
				if env.JSON {
					return print.JSON(env.Out, map[string][]string{"tried_again": append([]string{}, reply.GetNames()...)})
				}
				for _, name := range reply.GetNames() {
					env.Say("%s is tried again", name)
				}
				return nil
			})
		},
	}
}
