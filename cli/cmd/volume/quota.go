package volume

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// QuotaCommand returns the command quota.
func QuotaCommand(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "quota DIRECTORY [SIZE | none]", Short: "Set or show the quota of a directory",
		Long: `Limit the total provisioned size of all volumes below a directory, regardless of the space that they
use on disk. Use / for the whole cluster. Clones count at their full size, and snapshots do not
count. Specify "none" to remove the quota, or omit SIZE to show the quotas that apply.

A volume must fit within the quota of every directory above it. Creating, cloning, resizing,
importing or rolling back a volume or LUN fails with exit code 5 if it would exceed a quota. You can
set a quota below the current total; existing volumes are unaffected but cannot grow.

The options limit tenants, which are the directories that API tokens are confined to. They apply to
each tenant at or below DIRECTORY separately, and restrict only the requests of its tokens. Each
takes an amount, "none" for no limit, or "inherit" for the parent directory's limit or the default.`,
		Example: `  pstorage -c pcs1 quota logs 10T
  pstorage -c pcs1 quota logs
  pstorage -c pcs1 quota / none
  pstorage -c pcs1 quota customers/acme --snapshot-space 20T --volumes 5000`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) < 1 || len(args) > 2 {
				return cmdutil.Usagef("specify DIRECTORY, optionally followed by SIZE or none")
			}
			return nil
		},
		ValidArgsFunction: cmdutil.InTurn(env.CompleteNames(false, true), cobra.FixedCompletions([]string{"none"}, cobra.ShellCompDirectiveNoFileComp)),
		RunE: func(cmd *cobra.Command, args []string) error {
			change, err := parseTenantFlags(cmd.Flags())
			if err != nil {
				return err
			}
			return runQuota(cmd.Context(), env, args, change)
		},
	}
	addTenantFlags(cmd.Flags())
	return cmd
}

func runQuota(ctx context.Context, env *cmdutil.Env, args []string, change *admin.TenantLimitChange) error {
	limit, err := parseQuota(args[1:])
	if err != nil {
		return err
	}
	var v views.Volume
	path := admin.NamespacePath(args[0])
	if len(args) == 1 {
		v, err = env.Admin().Volume(ctx, path)
	} else {
		v, err = env.Admin().SetQuota(ctx, path, limit)
	}
	if err != nil {
		return err
	}
	view := quotaView{Name: path, Quotas: append([]views.Quota{}, v.Quotas...)}
	if change != nil {
		view.TenantLimits, err = env.Admin().SetTenantLimits(ctx, path, *change)
	} else {
		view.TenantLimits, err = env.Admin().TenantLimits(ctx, path)
	}
	if err != nil {
		return err
	}
	return env.Show(view, func(w io.Writer) error { return view.print(env, w) })
}

type quotaView struct {
	Name         string              `json:"name"`
	Quotas       []views.Quota       `json:"quotas"` // the nearest first
	TenantLimits []views.TenantLimit `json:"tenant_limits,omitempty"`
}

func (v quotaView) print(env *cmdutil.Env, w io.Writer) error {
	if len(v.Quotas) == 0 {
		env.Say("no quota applies to %s", v.Name)
	} else if err := print.QuotaTable(w, v.Quotas); err != nil {
		return err
	}
	if len(v.TenantLimits) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	return tenantTable(w, v.TenantLimits)
}

// parseQuota parses SIZE, or none, which is 0.
func parseQuota(words []string) (uint64, error) {
	if len(words) == 0 || words[0] == "none" {
		return 0, nil
	}
	n, err := size.Parse(words[0])
	if err != nil {
		return 0, cmdutil.Usagef("%w", err)
	}
	if n == 0 {
		return 0, cmdutil.Usagef("a quota must be greater than 0; use \"none\" to remove it")
	}
	return n, nil
}
