package cluster

import (
	"context"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// SetConfigCommand returns `pstorage set-config`.
func SetConfigCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "set-config PARAMETER=VALUE...", Short: "Set parameters of the cluster",
		Long: "Set parameters of the cluster, from now on; an empty value sets the default again. " +
			"get-config shows them. Where a value has no effect, or not all of it, both say so.",
		Example:           "  pstorage -c pcs1 set-config mds.alloc.fill_margin=10\n  pstorage -c pcs1 set-config mds.wd.offline_tout=10min mds.wd.max_offline_cs=3",
		ValidArgsFunction: env.CompleteParameters,
		RunE:              env.RunE(runSetConfig),
	}
}

func runSetConfig(ctx context.Context, env *cmdutil.Env, args []string) error {
	if len(args) == 0 {
		return cmdutil.Usagef("PARAMETER=VALUE is missing")
	}
	set := map[string]string{}
	for _, arg := range args {
		name, value, ok := strings.Cut(arg, "=")
		if !ok {
			return cmdutil.Usagef("%q is not PARAMETER=VALUE (example: mds.alloc.fill_margin=10)", arg)
		}
		set[name] = value
	}
	values, err := env.Admin().SetParameters(ctx, set)
	return cmdutil.Show(env, values, err, parameterTable)
}

// GetConfigCommand returns `pstorage get-config`.
func GetConfigCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "get-config", Short: "Show the parameters of the cluster",
		Long:    "Show all parameters of the cluster and their values, defaults where they were not set.",
		Example: "  pstorage -c pcs1 get-config\n  pstorage -c pcs1 get-config --json",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(runGetConfig),
	}
}

func runGetConfig(ctx context.Context, env *cmdutil.Env, _ []string) error {
	values, err := env.Admin().Parameters(ctx)
	return cmdutil.Show(env, values, err, parameterTable)
}

func parameterTable(w io.Writer, values map[string]string) error {
	return print.List(w, []string{"PARAMETER", "VALUE"}, slices.Sorted(maps.Keys(values)), func(name string) []string {
		return []string{name, values[name]}
	})
}
