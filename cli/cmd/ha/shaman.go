// Package ha has the commands of high availability: pstorage shaman.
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
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
)

// Command returns the command shaman.
func Command(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "shaman", Short: "Manage high availability and failover",
		Long: `Manage high availability. When a host fails, its iSCSI targets and their addresses fail over to
another host. Run "join" on each host that should take part; no further setup is required.

Use "add" to define other resources from volumes, mounts, IP addresses, systemd units and scripts.
This command is also installed as "shaman".`,
		Example: "  shaman -c pcs1 join\n  shaman -c pcs1 stat\n  shaman -c pcs1 drain    # before shutting down this host\n  shaman -c pcs1 undrain",
		Args:    env.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(
		joinCommand(env), leaveCommand(env), drainCommand(env), undrainCommand(env),
		statCommand(env), topCommand(env), infoCommand(env), getConfigCommand(env), setConfigCommand(env),
		addCommand(env), setCommand(env), delCommand(env), moveToCommand(env), moveFromCommand(env), cleanupCommand(env),
		getRolesCommand(env), setRolesCommand(env), listRolesCommand(env), syncCommand(env),
	)
	return cmd
}

// nodeFlags adds the flags that select a node.
func nodeFlags(cmd *cobra.Command, node *admin.HANodeRef) {
	cmd.Flags().StringVarP(&node.Address, "node-ip", "n", "", "select the host by `ADDRESS`")
	cmd.Flags().StringVarP(&node.Name, "node-id", "N", "", "select the host by `ID` or name")
	cmd.MarkFlagsMutuallyExclusive("node-ip", "node-id")
}

// nodeArg returns the node that an optional argument names.
func nodeArg(args []string) admin.HANodeRef { return admin.HANodeRef{Name: strings.Join(args, "")} }

// showNames prints names as a JSON field, or each in a sentence.
func showNames(env *cmdutil.Env, field string, names []string, err error, format string) error {
	if err != nil {
		return err
	}
	for _, name := range names {
		env.Say(format, name)
	}
	return env.ShowJSON(map[string][]string{field: names}, nil)
}

func completeResources(env *cmdutil.Env) cobra.CompletionFunc {
	list := func(c *admin.Client, ctx context.Context) ([]views.HAResource, error) {
		state, err := c.HAStatus(ctx, admin.HANodeRef{})
		return state.Resources, err
	}
	return cmdutil.CompleteFrom(env, list, func(r views.HAResource) string { return r.Name })
}

func getConfigCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "get-config", Short: "Show high availability parameters",
		Long:    "Show the high availability parameters. They are a subset of the cluster parameters that \"pstorage\nget-config\" shows.",
		Example: "  shaman -c pcs1 get-config",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return runConfig(cmd.Context(), env, nil) },
	}
}

func setConfigCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "set-config PARAMETER=VALUE...", Short: "Set high availability parameters",
		Long:    "Set high availability parameters. An empty value restores the default.\nYou can omit the prefix " + admin.HAPrefix + " from parameter names.",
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
			return cmdutil.Usagef("invalid argument %q: use PARAMETER=VALUE", arg)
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
