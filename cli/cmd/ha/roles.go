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
		Use: "get-roles [-n ADDRESS | -N ID]", Short: "Show the roles of hosts",
		Long: `Show the roles of hosts. A host accepts only resources that require one of its roles. A host without
roles, shown as "all", accepts any resource.

iSCSI targets have the role iscsi, and NBD exports have the role nbd. Other resources have the role
other unless they were added with --role.`,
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
		Use: "set-roles ROLE,... [-n ADDRESS | -N ID]", Short: "Set the roles of a host",
		Long: "Set the roles of this host, or of the host selected with -n or -N. The host then accepts only\n" +
			"resources that require one of these roles. Use \"all\" to accept any resource. Resources that already\n" +
			"run on the host are not moved.",
		Example: "  shaman -c pcs1 set-roles iscsi,nbd\n  shaman -c pcs1 set-roles all -N host7",
		Args:    cmdutil.AtLeast("ROLE"),
		RunE:    func(cmd *cobra.Command, args []string) error { return runSetRoles(cmd.Context(), env, node, args) },
	}
	nodeFlags(cmd, &node)
	return cmd
}

func runSetRoles(ctx context.Context, env *cmdutil.Env, which admin.HANodeRef, roles []string) error {
	node, err := env.Admin().SetHARoles(ctx, which, roles)
	return env.Result(node, err, "roles of host %s: %s", node.Name, cmp.Or(strings.Join(node.Roles, ","), admin.AnyRole))
}

func listRolesCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list-supported-roles", Short: "List roles with their resources and hosts",
		Long:    "List every role that a resource requires or a host has. If no host has a role, the resources that\nrequire it cannot run.",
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
