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
		Use: "set-config PARAMETER=VALUE...", Short: "Set cluster parameters",
		Long: `Set one or more cluster parameters. Changes take effect without a restart. An empty value restores a
parameter's default.

Both set-config and get-config warn if a value cannot take full effect. To change the number of
replicas or other volume attributes, use set-attr instead.`,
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
			return cmdutil.Usagef("invalid argument %q: expected PARAMETER=VALUE, such as mds.alloc.fill_margin=10", arg)
		}
		set[name] = value
	}
	values, err := env.Admin().SetParameters(ctx, set)
	return cmdutil.Show(env, values, err, parameterTable)
}

// GetConfigCommand returns `pstorage get-config`.
func GetConfigCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "get-config", Short: "Show cluster parameters",
		Long: `Show every cluster parameter with its current value. Parameters that have not been set are shown
with their defaults.`,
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
