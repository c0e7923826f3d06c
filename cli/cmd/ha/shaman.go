package ha

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
)

// haPrefix is what the cluster's parameters of high availability begin with.
const haPrefix = "ha."

func Command(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "shaman", Short: "High availability: what a host serves goes on at another one when it fails (also called as shaman)",
		Long: `Have iSCSI targets, with their addresses, go on at another host when theirs fails. A host takes part once join was run there; nothing else has to be done.
Other resources are made of volumes, mounts, addresses, systemd units and programs (add).`,
		Example: "  shaman -c pcs1 join\n  shaman -c pcs1 stat\n  shaman -c pcs1 drain    # before this host is shut down\n  shaman -c pcs1 undrain",
		Args:    env.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(
		shamanJoinCommand(env), shamanLeaveCommand(env), shamanDrainCommand(env), shamanUndrainCommand(env),
		shamanStatCommand(env), shamanTopCommand(env), shamanInfoCommand(env), shamanGetConfigCommand(env), shamanSetConfigCommand(env),
		shamanAddCommand(env), shamanSetCommand(env), shamanDelCommand(env), shamanMoveToCommand(env), shamanMoveFromCommand(env), shamanCleanupCommand(env),
		shamanGetRolesCommand(env), shamanSetRolesCommand(env), shamanListRolesCommand(env), shamanSyncCommand(env),
	)
	return cmd
}

// withHA calls f with a client of the service, and explains its error. Errors of the service name
// their subject.
func withHA(env *cmdutil.Env, cmd *cobra.Command, limit time.Duration, f func(context.Context, hapb.HAClient) error) error {
	client, closer, err := env.ConnectHA()
	if err != nil {
		return err
	}
	defer closer.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), limit)
	defer cancel()
	err = f(ctx, client)
	s, answered := status.FromError(err)
	if err == nil || !answered && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	switch s.Code() {
	case codes.NotFound:
		return cmdutil.Coded(cmdutil.ExitNotFound, errors.New(s.Message()))
	case codes.AlreadyExists, codes.FailedPrecondition, codes.PermissionDenied, codes.Aborted:
		return cmdutil.Coded(cmdutil.ExitRefused, errors.New(s.Message()))
	case codes.InvalidArgument:
		return cmdutil.Coded(cmdutil.ExitUsage, errors.New(s.Message()))
	case codes.Unimplemented:
		return cmdutil.Coded(cmdutil.ExitFailure, errors.New("the metadata servers are of a version without high availability"))
	}
	return env.Explain("high availability", err)
}

func showNode(env *cmdutil.Env, node *hapb.Node, what string) error {
	view := views.NewHANode(node)
	return env.Show(view, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "host %s %s\n", view.Name, what)
		return err
	})
}

// nodeFlags choose a node by its address or its identity.
type nodeFlags struct{ ip, id string }

func (f *nodeFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&f.ip, "node-ip", "n", "", "the host with this `ADDRESS`")
	cmd.Flags().StringVarP(&f.id, "node-id", "N", "", "the host with this `ID` or name")
	cmd.MarkFlagsMutuallyExclusive("node-ip", "node-id")
}

func (f *nodeFlags) given() bool { return f.ip != "" || f.id != "" }

// match reports whether a node is the chosen one.
func (f *nodeFlags) match(n views.HANode) bool {
	return f.ip != "" && n.Address == f.ip || f.id != "" && (n.ID == f.id || n.Name == f.id)
}

// namedNode returns the identity or name of the chosen node, or of this host if none is chosen.
func namedNode(ctx context.Context, env *cmdutil.Env, ha hapb.HAClient, f nodeFlags) (string, error) {
	switch {
	case f.id != "":
		return f.id, nil
	case f.ip == "":
		host, err := env.Admin().ThisHost()
		return cmp.Or(host.ID, host.Name), err
	}
	reply, err := ha.Status(ctx, &hapb.StatusRequest{})
	if err != nil {
		return "", err
	}
	for _, n := range views.NewHA(reply, "", "").Nodes {
		if f.match(n) {
			return n.ID, nil
		}
	}
	return "", cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("no host with the address %s takes part (shaman stat)", f.ip))
}

func shamanLeaveCommand(env *cmdutil.Env) *cobra.Command {
	var node nodeFlags
	var force bool
	cmd := &cobra.Command{
		Use: "leave [-n ADDRESS | -N ID] [-f]", Short: "Have this host, or another one, take part no more",
		Long:    "Have this host, or another one, take part no more. This is refused while it serves something that moves: drain it first. Its targets stay registered on it then.",
		Example: "  shaman -c pcs1 drain && shaman -c pcs1 leave\n  shaman -c pcs1 leave -N host7 -f    # a host that does not come back",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withHA(env, cmd, env.Timeout, func(ctx context.Context, ha hapb.HAClient) error {
				which, err := namedNode(ctx, env, ha, node)
				if err != nil {
					return err
				}
				if _, err := ha.Leave(ctx, &hapb.LeaveRequest{Node: which, Force: force}); err != nil {
					return err
				}
				env.Say("host %s takes no part in high availability any more", which)
				return nil
			})
		},
	}
	node.add(cmd)
	cmd.Flags().BoolVarP(&force, "force", "f", false, "although it is silent, and something belongs to it")
	return cmd
}

// findNode returns the node with an identity or a name.
func findNode(ctx context.Context, ha hapb.HAClient, which string) (*hapb.Node, error) {
	reply, err := ha.Status(ctx, &hapb.StatusRequest{})
	if err != nil {
		return nil, err
	}
	return nodeIn(reply, which)
}

func nodeIn(reply *hapb.StatusReply, which string) (*hapb.Node, error) {
	for _, n := range reply.GetNodes() {
		if n.GetId() == which || n.GetName() == which {
			return n, nil
		}
	}
	return nil, cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("host %s takes no part (shaman stat shows who does; shaman join, run there, has it take part)", which))
}

func shamanUndrainCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "undrain [NODE]", Short: "Let a drained host have something again",
		Long:    "Let this host, or NODE, have something again after drain. Nothing moves back by itself.",
		Example: "  shaman -c pcs1 undrain",
		Args:    cmdutil.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withHA(env, cmd, env.Timeout, func(ctx context.Context, ha hapb.HAClient) error {
				which, err := namedNode(ctx, env, ha, nodeFlags{id: strings.Join(args, "")})
				if err != nil {
					return err
				}
				node, err := ha.Drain(ctx, &hapb.DrainRequest{Node: which, Undo: true})
				if err != nil {
					return err
				}
				return showNode(env, node, "can have something again")
			})
		},
	}
}

func shamanGetConfigCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "get-config", Short: "Show the parameters of high availability",
		Long:    "Show the parameters of high availability. They are some of the cluster's (pstorage get-config).",
		Example: "  shaman -c pcs1 get-config",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return haConfig(env, cmd, nil) },
	}
}

func shamanSetConfigCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "set-config PARAMETER=VALUE...", Short: "Set parameters of high availability",
		Long:    "Set parameters of high availability; an empty value sets the default again. The prefix " + haPrefix + " of their names can be left out.",
		Example: "  shaman -c pcs1 set-config mode=round-robin",
		Args:    cmdutil.AtLeast("PARAMETER=VALUE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			set := map[string]string{}
			for _, arg := range args {
				name, value, ok := strings.Cut(arg, "=")
				if !ok {
					return cmdutil.Usagef("%q is not PARAMETER=VALUE", arg)
				}
				set[haPrefix+strings.TrimPrefix(name, haPrefix)] = value
			}
			return haConfig(env, cmd, set)
		},
	}
}

// haConfig sets parameters, if any are given, and shows all of high availability.
func haConfig(env *cmdutil.Env, cmd *cobra.Command, set map[string]string) error {
	return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		reply, err := meta.SetConfig(ctx, &metapb.SetConfigRequest{Set: set})
		if err != nil {
			return env.Explain("parameters", err)
		}
		shown := reply.GetConfig()
		maps.DeleteFunc(shown, func(name, _ string) bool { return !strings.HasPrefix(name, haPrefix) })
		return env.Show(shown, func(w io.Writer) error {
			for _, name := range slices.Sorted(maps.Keys(shown)) {
				if _, err := fmt.Fprintf(w, "%s=%s\n", name, shown[name]); err != nil {
					return err
				}
			}
			return nil
		})
	})
}
