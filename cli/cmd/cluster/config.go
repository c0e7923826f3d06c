package cluster

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/metapb"
)

func SetConfigCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "set-config PARAMETER=VALUE...", Short: "Set parameters of the cluster",
		Long:              "Set parameters of the cluster, from now on; an empty value sets the default again. get-config shows them. Where a value has no effect, or not all of it, both say so.",
		Example:           "  pstorage -c pcs1 set-config mds.alloc.fill_margin=10\n  pstorage -c pcs1 set-config mds.wd.offline_tout=10min mds.wd.max_offline_cs=3",
		ValidArgsFunction: env.CompleteParameters,
		RunE: func(cmd *cobra.Command, args []string) error {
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
			return config(env, cmd, set)
		},
	}
}

func GetConfigCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "get-config", Short: "Show the parameters of the cluster",
		Long:    "Show all parameters of the cluster and their values, defaults where they were not set.",
		Example: "  pstorage -c pcs1 get-config\n  pstorage -c pcs1 get-config --json",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return config(env, cmd, nil) },
	}
}

// config sets parameters, if any are given, and shows them; otherwise it shows all.
func config(env *cmdutil.Env, cmd *cobra.Command, set map[string]string) error {
	return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		reply, err := meta.SetConfig(ctx, &metapb.SetConfigRequest{Set: set})
		if err != nil {
			return env.Explain("parameters", err)
		}
		shown := reply.GetConfig()
		maps.DeleteFunc(shown, func(name, _ string) bool { _, was := set[name]; return len(set) > 0 && !was })
		for _, name := range slices.Sorted(maps.Keys(reply.GetNotes())) {
			if _, is := shown[name]; is {
				fmt.Fprintf(env.Err, "warning: %s=%s: %s\n", name, shown[name], reply.GetNotes()[name])
			}
		}
		return env.Show(shown, func(w io.Writer) error {
			rows := [][]string{}
			for _, name := range slices.Sorted(maps.Keys(shown)) {
				rows = append(rows, []string{name, shown[name]})
			}
			if err := print.Table(w, []string{"PARAMETER", "VALUE"}, rows); err != nil {
				return fmt.Errorf("parameters: %w", err)
			}
			return nil
		})
	})
}
