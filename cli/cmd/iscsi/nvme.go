package iscsi

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/internal/dhchap"
	"pstorage/internal/nqn"
	"pstorage/internal/nvmeterms"
	"pstorage/meta/fsm"
)

// NVMeCommand returns the command nvme. A subsystem is a target, so it has the subcommands of iscsi
// in the terms of NVMe.
func NVMeCommand(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "nvme", Short: "Manage NVMe/TCP subsystems and namespaces",
		Long: `Export volumes as namespaces of NVMe subsystems, over TCP.

A subsystem is a target with another protocol, a namespace is a LUN, and a host is an initiator. The
commands and flags are those of "pstorage iscsi". Both protocols share their accounts and host
groups.

The -t flag accepts a full NQN or the name after "` + nqn.Prefix + `".`,
		Example: `  pstorage nvme create -n san1 -a 10.0.1.11@host1 -a 10.0.2.12@host2 -a 10.0.3.13@host3
  pstorage nvme ns-add -t san1 -l 1 -s 100G
  pstorage nvme start -t san1
  pstorage nvme list`,
		PersistentPreRun: func(cmd *cobra.Command, _ []string) { env.WarnLast = true; rewriteName(cmd, nqn.Full) },
		Args:             env.UnknownCommand,
		RunE:             func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	for _, sub := range subcommands(env) {
		translate(sub)
		cmd.AddCommand(sub)
	}
	return cmd
}

// nvmeCommands converts the command lines in the help of iscsi. Earlier pairs take precedence.
var nvmeCommands = strings.NewReplacer(
	"pstorage-iscsi", "pstorage nvme", fsm.TargetPrefix, "", "lun-", "ns-", "IQN", "NQN",
	"iqn.1993-08.org.debian:01:", "nqn.2027-01.com.example:", "iqn.1998-01.com.vmware:", "nqn.2027-01.com.example:",
	"head -c 12 /dev/urandom | base64", "cat host.key",
)

const secretHelp = "The password is a secret from\n" + dhchap.Generator + "."

// nvmeDifferences has what the help of an iscsi command does not tell about its counterpart.
var nvmeDifferences = map[string]string{
	"create":         "The default port is 4420, and GROUP is at most 63. On Linux, a host's NQN is in /etc/nvme/hostnqn.",
	"lun-add":        "Namespace numbers start at 1.",
	"lun-del":        "Connected hosts find a new namespace with the same number automatically.",
	"lun-unblock":    "Linux does not need it, because it removes the old device automatically.",
	"account-create": secretHelp,
	"account-set":    secretHelp,
}

func translate(cmd *cobra.Command) {
	name := cmd.Name()
	cmd.Use, cmd.Short, cmd.Example = nvmeCommands.Replace(cmd.Use), nvmeterms.Reword(cmd.Short), nvmeCommands.Replace(cmd.Example)
	cmd.Long = strings.TrimSpace(fmt.Sprintf("%s.\n\nFor details, see \"pstorage iscsi %s --help\".\n%s", cmd.Short, name, nvmeDifferences[name]))
	cmd.Aliases = views.Map(cmd.Aliases, nvmeCommands.Replace)
	cmd.Flags().VisitAll(func(f *pflag.Flag) { f.Usage = nvmeterms.Reword(nvmeCommands.Replace(f.Usage)) })
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return nvmeterms.Error(run(cmd, args)) }
}

// rewriteName changes the name of the target that a command was given.
func rewriteName(cmd *cobra.Command, full func(string) string) {
	flag := cmd.Flags().Lookup("target")
	if cmd.Name() == "create" {
		flag = cmd.Flags().Lookup("name")
	}
	if flag != nil {
		_ = flag.Value.Set(full(flag.Value.String())) // a string flag accepts any value
	}
}

// preferISCSI keeps the meaning of a short name that looks like an NQN. Otherwise an iscsi command
// acts on the subsystem, as messages and the console advise.
func preferISCSI(env *cmdutil.Env, cmd *cobra.Command) {
	rewriteName(cmd, func(name string) string {
		if cmd.Name() == "create" || !nqn.Is(name) {
			return admin.ISCSIName(name)
		}
		env.SelectCluster(cmd.Context()) // this runs before the command does that
		return env.Admin().PreferISCSI(cmd.Context(), name)
	})
}

// listTargets returns the targets with the protocol of a subcommand.
func listTargets(ctx context.Context, c *admin.Client, cmd *cobra.Command) ([]views.Target, error) {
	all, err := c.Targets(ctx)
	return slices.DeleteFunc(all, func(t views.Target) bool { return t.IsSubsystem() != isNVMe(cmd) }), err
}

func isNVMe(cmd *cobra.Command) bool { return cmd.Parent().Name() == "nvme" }
