package ha

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/hapb"
)

// anyRole is written where a host has no roles of its own: it takes resources of all kinds.
const anyRole = "all"

// rolesIn parses the roles of a host.
func rolesIn(args []string) ([]string, error) {
	var roles []string
	for _, arg := range args {
		for role := range strings.SplitSeq(arg, ",") {
			if role = strings.TrimSpace(role); role == "" || strings.ContainsAny(role, " \t") {
				return nil, cmdutil.Usagef("%q is not ROLE,...: a role is one word, such as iscsi, nbd, or one of your own", arg)
			}
			roles = append(roles, role)
		}
	}
	if len(roles) == 1 && roles[0] == anyRole {
		return nil, nil
	}
	return roles, nil
}

func shamanGetRolesCommand(env *cmdutil.Env) *cobra.Command {
	var which nodeFlags
	cmd := &cobra.Command{
		Use: "get-roles [-n ADDRESS | -N ID]", Short: "Show the roles of hosts: which kinds of resources each takes",
		Long: `Show the roles of hosts. A host takes only resources that need one of its roles, or any resource if it has none ("all"). The role of iSCSI targets is iscsi, that of NBD exports nbd,
and that of other resources other, unless they were added with a role of their own (add --role).`,
		Example: "  shaman -c pcs1 get-roles\n  shaman -c pcs1 get-roles -N host7",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withHA(env, cmd, env.Timeout, func(ctx context.Context, ha hapb.HAClient) error {
				view, err := haState(ctx, env, ha, statFlags{node: which})
				if err != nil {
					return err
				}
				return env.Show(view.Nodes, func(w io.Writer) error { return print.HARoles(w, view.Nodes) })
			})
		},
	}
	which.add(cmd)
	return cmd
}

func shamanSetRolesCommand(env *cmdutil.Env) *cobra.Command {
	var which nodeFlags
	cmd := &cobra.Command{
		Use: "set-roles ROLE,... [-n ADDRESS | -N ID]", Short: "Set the roles of this host, or of another one",
		Long:    "Set the roles of this host, or of another one: it gets only resources that need one of them. all lets it have any. What it serves already stays there.",
		Example: "  shaman -c pcs1 set-roles iscsi,nbd\n  shaman -c pcs1 set-roles all -N host7",
		Args:    cmdutil.AtLeast("ROLE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			roles, err := rolesIn(args)
			if err != nil {
				return err
			}
			return withHA(env, cmd, env.Timeout, func(ctx context.Context, ha hapb.HAClient) error {
				id, err := namedNode(ctx, env, ha, which)
				if err != nil {
					return err
				}
				node, err := findNode(ctx, ha, id)
				if err != nil {
					return err
				}
				node, err = ha.Join(ctx, &hapb.JoinRequest{HostId: node.GetId(), Name: node.GetName(), Roles: roles, Priority: node.GetPriority()})
				if err != nil {
					return err
				}
				return showNode(env, node, "has the roles: "+cmp.Or(strings.Join(roles, ","), anyRole))
			})
		},
	}
	which.add(cmd)
	return cmd
}

func shamanListRolesCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list-supported-roles", Short: "List all roles: how many resources need each, and which hosts have it",
		Long:    "List all roles that resources need or hosts have. A role that no host has is one whose resources cannot run.",
		Example: "  shaman -c pcs1 list-supported-roles",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withHA(env, cmd, env.Timeout, func(ctx context.Context, ha hapb.HAClient) error {
				reply, err := ha.Status(ctx, &hapb.StatusRequest{})
				if err != nil {
					return err
				}
				roles := views.NewHARoles(reply)
				return env.Show(roles, func(w io.Writer) error {
					rows := make([][]string, 0, len(roles))
					for _, r := range roles {
						rows = append(rows, []string{r.Role, fmt.Sprint(r.Resources), cmp.Or(strings.Join(r.Nodes, ","), "-")})
					}
					return print.Table(w, []string{"ROLE", ">RESOURCES", "HOSTS"}, rows)
				})
			})
		},
	}
}
