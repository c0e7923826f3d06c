package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/print"
)

type attrOptions struct{ recursive, inCluster, yes bool }

// SetAttrCommand returns the command set-attr.
func SetAttrCommand(env *cmdutil.Env) *cobra.Command {
	var o attrOptions
	cmd := &cobra.Command{
		Use: "set-attr [-R] [-p] NAME ATTRIBUTE=VALUE...", Short: "Set the attributes of a volume or directory",
		Long: `Set the attributes of a volume or directory. Volumes and subdirectories inherit each attribute that
they do not set themselves, so the attributes of / are the defaults for the cluster. NAME can also
be a path in a mounted cluster. The value "inherit" removes an attribute, so that it is inherited
again.

If you omit MIN, it is half of NORM, rounded up. The command warns you if the new attributes block
writes, either because there are too few chunk servers or because chunks must first reach a higher
minimum replica count.

encoding and compression convert idle data in the background, and get-attr shows the progress. An
encoding that survives fewer failures than the replicas needs confirmation.

Attributes:
` + attributeHelp(),
		Example: "  pstorage -c pcs1 set-attr demo replicas=3:2\n  pstorage -c pcs1 set-attr / failure-domain=disk\n" +
			"  pstorage set-attr -R /pstorage/pcs1/private replicas=3\n  pstorage -c pcs1 set-attr demo max-iops=inherit\n" +
			"  pstorage -c pcs1 set-attr archive encoding=4+2 compression=zstd",
		Args: func(_ *cobra.Command, args []string) error {
			if len(withRoot(args)) < 2 {
				return cmdutil.Usagef("NAME and at least one ATTRIBUTE=VALUE are required")
			}
			return nil
		},
		ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 0 {
				return env.CompleteNames(true, true)(cmd, args, typed)
			}
			return cmdutil.CompleteAttributes(cmd, args, typed)
		},
		RunE: func(cmd *cobra.Command, args []string) error { return o.runSet(cmd.Context(), env, withRoot(args)) },
	}
	cmd.Flags().BoolVarP(&o.recursive, "recursive", "R", false, "also override the attributes set on everything below the directory")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "accept an encoding that survives fewer failures than the replicas")
	clusterPathFlag(cmd, &o.inCluster)
	return cmd
}

func attributeHelp() (text string) {
	for _, a := range attr.Table {
		text += fmt.Sprintf("\n  %-26s %s", a.Name+"="+a.Syntax, a.Help)
	}
	return text
}

// withRoot completes the arguments of set-attr where the name of the root and the first attribute
// are one word: /failure-domain=rack.
func withRoot(args []string) []string {
	if len(args) > 0 && strings.HasPrefix(args[0], "/") && strings.Contains(args[0], "=") {
		return append([]string{"/", args[0][1:]}, args[1:]...)
	}
	return args
}

func (o *attrOptions) runSet(ctx context.Context, env *cmdutil.Env, args []string) error {
	values, err := attr.Parse(args[1:])
	if err != nil {
		return cmdutil.Usagef("%w", err)
	}
	return o.show(env, args[0], func(name string) (views.Volume, error) {
		options := admin.AttributeOptions{Values: values, Recursive: o.recursive, AcceptWeaker: o.yes}
		v, err := env.Admin().SetAttributes(ctx, name, options)
		weaker, refused := errors.AsType[*admin.WeakerError](err)
		if !refused {
			return v, err
		}
		if err := env.Confirm(fmt.Sprintf("For %s, %s. Continue?", args[0], weaker.Reason), "--yes"); err != nil {
			return v, err
		}
		options.AcceptWeaker = true
		return env.Admin().SetAttributes(ctx, name, options)
	})
}

// GetAttrCommand returns the command get-attr.
func GetAttrCommand(env *cmdutil.Env) *cobra.Command {
	var o attrOptions
	cmd := &cobra.Command{
		Use: "get-attr [-p] NAME", Short: "Show the attributes of a volume or directory",
		Long: "Show the effective attributes of a volume or directory, with its quotas, snapshot schedule and any\n" +
			"health conditions. Use / for the cluster defaults.\n\n" +
			"NAME can also be a path in a mounted cluster, in which case -c is not required.",
		Example: "  pstorage -c pcs1 get-attr demo\n  pstorage -c pcs1 get-attr /\n  pstorage get-attr /pstorage/pcs1",
		Args:    cmdutil.Exactly("NAME"), ValidArgsFunction: cmdutil.First(env.CompleteNames(true, true)),
		RunE: func(cmd *cobra.Command, args []string) error { return o.runGet(cmd.Context(), env, args[0]) },
	}
	clusterPathFlag(cmd, &o.inCluster)
	return cmd
}

func (o *attrOptions) runGet(ctx context.Context, env *cmdutil.Env, name string) error {
	return o.show(env, name, func(name string) (views.Volume, error) { return env.Admin().Volume(ctx, name) })
}

// clusterPathFlag adds -p.
func clusterPathFlag(cmd *cobra.Command, inCluster *bool) {
	cmd.Flags().BoolVarP(inCluster, "cluster-path", "p", false, "treat NAME as a path in the cluster, never as a path in a mount")
}

// show shows the volume or directory that get returns for its name in the cluster. If it was named
// by its path in a mount, messages use that.
func (o *attrOptions) show(env *cmdutil.Env, typed string, get func(name string) (views.Volume, error)) error {
	name := typed
	if !o.inCluster {
		if path, ok := host.InMount(env, typed); ok {
			name = path
		}
	}
	v, err := get(name)
	if err != nil {
		if reason, ok := strings.CutPrefix(err.Error(), name+": "); ok {
			return admin.Errorf(admin.CodeOf(err), "%s: %s", typed, reason)
		}
		return err
	}
	return env.Show(v, func(w io.Writer) error {
		if name != typed {
			v.Name = strings.Trim(typed, "/")
		}
		return print.VolumeAttributes(w, v)
	})
}
