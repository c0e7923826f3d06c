package ha

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

func getRolesCommand(env *cmdutil.Env) *cobra.Command {
	var node admin.HANodeRef
	cmd := &cobra.Command{
		Use: "get-roles [-n ADDRESS | -N ID]", Short: "Show the roles of hosts: which kinds of resources each takes",
		Long: `Show the roles of hosts. A host takes only resources that need one of its roles, or any resource if it has none ("all"). The role of iSCSI targets is iscsi, that of NBD exports nbd,
and that of other resources other, unless they were added with a role of their own (add --role).`,
		Example: "  shaman -c pcs1 get-roles\n  shaman -c pcs1 get-roles -N host7",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return runGetRoles(cmd.Context(), env, node) },
	}
	nodeFlags(cmd, &node)
	return cmd
}

func runGetRoles(ctx context.Context, env *cmdutil.Env, node admin.HANodeRef) error {
	state, err := env.Admin().HAStatus(ctx, node)
	return cmdutil.Show(env, state.Nodes, err, print.HARoles)
}

func setRolesCommand(env *cmdutil.Env) *cobra.Command {
	var node admin.HANodeRef
	cmd := &cobra.Command{
		Use: "set-roles ROLE,... [-n ADDRESS | -N ID]", Short: "Set the roles of this host, or of another one",
		Long: "Set the roles of this host, or of another one: it gets only resources that need one of them. " +
			"all lets it have any. What it serves already stays there.",
		Example: "  shaman -c pcs1 set-roles iscsi,nbd\n  shaman -c pcs1 set-roles all -N host7",
		Args:    cmdutil.AtLeast("ROLE"),
		RunE:    func(cmd *cobra.Command, args []string) error { return runSetRoles(cmd.Context(), env, node, args) },
	}
	nodeFlags(cmd, &node)
	return cmd
}

func runSetRoles(ctx context.Context, env *cmdutil.Env, which admin.HANodeRef, roles []string) error {
	node, err := env.Admin().SetHARoles(ctx, which, roles)
	return env.Result(node, err, "host %s has the roles: %s", node.Name, cmp.Or(strings.Join(node.Roles, ","), admin.AnyRole))
}

func listRolesCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list-supported-roles", Short: "List all roles: how many resources need each, and which hosts have it",
		Long:    "List all roles that resources need or hosts have. A role that no host has is one whose resources cannot run.",
		Example: "  shaman -c pcs1 list-supported-roles",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(runListRoles),
	}
}

func runListRoles(ctx context.Context, env *cmdutil.Env, _ []string) error {
	roles, err := env.Admin().HARoles(ctx)
	if err != nil {
		return err
	}
	return env.Show(roles, func(w io.Writer) error {
		var rows [][]string
		for _, r := range roles {
			rows = append(rows, []string{r.Role, fmt.Sprint(r.Resources), cmp.Or(strings.Join(r.Nodes, ","), "-")})
		}
		return print.Table(w, []string{"ROLE", ">RESOURCES", "HOSTS"}, rows)
	})
}
