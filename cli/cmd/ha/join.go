package ha

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/meta/hapb"
)

func shamanJoinCommand(env *cmdutil.Env) *cobra.Command {
	var roles []string
	var priority int32
	var spare, ignore bool
	cmd := &cobra.Command{
		Use: "join [-r] [--roles ROLE,...] [--priority N | --spare]", Short: "Have this host take part",
		Long: `Have this host take part: its iSCSI targets go on at other hosts when it fails, and theirs here. The target daemon (targetd) has to run here. Run it again to change roles
and priority. With -r, the targets that this host has now stay its own: they do not move, until sync is run here.`,
		Example: "  shaman -c pcs1 join\n  shaman -c pcs1 join --spare    # it gets something only when no other host can have it",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			host, err := env.Admin().ThisHost()
			if err != nil {
				return err
			}
			if roles, err = rolesIn(roles); err != nil {
				return err
			}
			if spare {
				priority = -1
			}
			return withHA(env, cmd, env.Timeout, func(ctx context.Context, ha hapb.HAClient) error {
				if ignore {
					if _, err := findNode(ctx, ha, host.ID); err == nil {
						return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("this host takes part already, and -r is for the first time: to keep one resource here, run shaman set RESOURCE --nodes %s", host.Shown))
					}
				}
				node, err := ha.Join(ctx, &hapb.JoinRequest{HostId: host.ID, Name: host.Shown, Roles: roles, Priority: priority, Boot: host.Boot})
				if err == nil && ignore {
					err = keepTargets(ctx, ha, node)
				}
				if err != nil {
					return err
				}
				return showNode(env, node, "takes part in high availability")
			})
		},
	}
	cmd.Flags().BoolVarP(&ignore, "ignore-res", "r", false, "the iSCSI targets that this host has now do not move")
	cmd.Flags().StringSliceVar(&roles, "roles", nil, "kinds of resources that it takes: `ROLE`s, apart by commas; none: all")
	cmd.Flags().Int32Var(&priority, "priority", 0, "hosts with a higher one are chosen first; below 0: only when there is no other")
	cmd.Flags().BoolVar(&spare, "spare", false, "the same as --priority -1")
	cmd.MarkFlagsMutuallyExclusive("priority", "spare")
	return cmd
}

// targetsOf returns the iSCSI targets that a host has.
func targetsOf(ctx context.Context, ha hapb.HAClient, node *hapb.Node) (own []*hapb.Resource, err error) {
	reply, err := ha.Status(ctx, &hapb.StatusRequest{})
	for _, r := range reply.GetResources() {
		if strings.HasPrefix(r.GetName(), "iscsi:") && r.GetNode() == node.GetId() {
			own = append(own, r)
		}
	}
	return own, err
}

// keepTargets lets no other host have the iSCSI targets of a host.
func keepTargets(ctx context.Context, ha hapb.HAClient, node *hapb.Node) error {
	own, err := targetsOf(ctx, ha, node)
	for _, r := range own {
		r.Nodes = []string{node.GetName()}
		if _, err := ha.SetResource(ctx, &hapb.SetResourceRequest{Resource: r}); err != nil {
			return err
		}
	}
	return err
}

// freeTargets lets other hosts have what keepTargets has kept, and returns its names. If dry, it
// changes nothing.
func freeTargets(ctx context.Context, ha hapb.HAClient, node *hapb.Node, dry bool) (names []string, err error) {
	own, err := targetsOf(ctx, ha, node)
	for _, r := range own {
		if len(r.GetNodes()) != 1 || r.GetNodes()[0] != node.GetName() && r.GetNodes()[0] != node.GetId() {
			continue
		}
		names = append(names, r.GetName())
		if dry {
			continue
		}
		r.Nodes = nil
		if _, err := ha.SetResource(ctx, &hapb.SetResourceRequest{Resource: r}); err != nil {
			return nil, err
		}
	}
	return names, err
}

func shamanSyncCommand(env *cmdutil.Env) *cobra.Command {
	var dry bool
	cmd := &cobra.Command{
		Use: "sync [-D]", Short: "Have the iSCSI targets move that join -r has left to this host",
		Long:    "Have the iSCSI targets of this host that no other host may have move like all others. These are the ones that join -r has left alone.",
		Example: "  shaman -c pcs1 sync --dry-run\n  shaman -c pcs1 sync",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withHA(env, cmd, env.Timeout, func(ctx context.Context, ha hapb.HAClient) error {
				which, err := namedNode(ctx, env, ha, nodeFlags{})
				if err != nil {
					return err
				}
				node, err := findNode(ctx, ha, which)
				if err != nil {
					return err
				}
				names, err := freeTargets(ctx, ha, node, dry)
				if err != nil {
					return err
				}
				return env.Show(map[string][]string{"resources": append([]string{}, names...)}, func(w io.Writer) error {
					for _, name := range names {
						if _, err := fmt.Fprintf(w, "%s may go to other hosts\n", name); err != nil {
							return err
						}
					}
					return nil
				})
			})
		},
	}
	cmd.Flags().BoolVarP(&dry, "dry-run", "D", false, "only say which")
	return cmd
}
