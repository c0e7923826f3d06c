package ha

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
)

func getConfigCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "get-config", Short: "Show the parameters of high availability",
		Long:    "Show the parameters of high availability. They are some of the cluster's (pstorage get-config).",
		Example: "  shaman -c pcs1 get-config",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return runConfig(cmd.Context(), env, nil) },
	}
}

func setConfigCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "set-config PARAMETER=VALUE...", Short: "Set parameters of high availability",
		Long:    "Set parameters of high availability; an empty value sets the default again. The prefix " + admin.HAPrefix + " of their names can be left out.",
		Example: "  shaman -c pcs1 set-config mode=round-robin",
		Args:    cmdutil.AtLeast("PARAMETER=VALUE"),
		RunE:    env.RunE(runConfig),
	}
}

func runConfig(ctx context.Context, env *cmdutil.Env, args []string) error {
	set := map[string]string{}
	for _, arg := range args {
		name, value, ok := strings.Cut(arg, "=")
		if !ok {
			return cmdutil.Usagef("%q is not PARAMETER=VALUE", arg)
		}
		set[strings.TrimPrefix(name, admin.HAPrefix)] = value // the last of both spellings counts
	}
	config, err := env.Admin().HAConfig(ctx, set)
	if err != nil {
		return err
	}
	return env.Show(config, func(w io.Writer) (err error) {
		for _, name := range slices.Sorted(maps.Keys(config)) {
			_, err = fmt.Fprintf(w, "%s=%s\n", name, config[name])
		}
		return err
	})
}
