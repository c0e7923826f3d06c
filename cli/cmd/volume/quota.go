package volume

import (
	"context"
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
	return &cobra.Command{
		Use: "quota DIRECTORY [SIZE | none]", Short: "Set or show the quota of a directory",
		Long: `Limit the total provisioned size of all volumes below a directory, regardless of the space that they
use on disk. Use / for the whole cluster. Clones count at their full size, and snapshots do not
count. Specify "none" to remove the quota, or omit SIZE to show the quotas that apply.

A volume must fit within the quota of every directory above it. Creating, cloning, resizing,
importing or rolling back a volume or LUN fails with exit code 5 if it would exceed a quota. You can
set a quota below the current total; existing volumes are unaffected but cannot grow.`,
		Example: `  pstorage -c pcs1 quota logs 10T
  pstorage -c pcs1 quota logs
  pstorage -c pcs1 quota / none`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) < 1 || len(args) > 2 {
				return cmdutil.Usagef("specify DIRECTORY, optionally followed by SIZE or none")
			}
			return nil
		},
		ValidArgsFunction: cmdutil.InTurn(env.CompleteNames(false, true), cobra.FixedCompletions([]string{"none"}, cobra.ShellCompDirectiveNoFileComp)),
		RunE:              func(cmd *cobra.Command, args []string) error { return runQuota(cmd.Context(), env, args) },
	}
}

func runQuota(ctx context.Context, env *cmdutil.Env, args []string) error {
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
	view := struct {
		Name   string        `json:"name"`
		Quotas []views.Quota `json:"quotas"` // the nearest first
	}{path, append([]views.Quota{}, v.Quotas...)}
	return env.Show(view, func(w io.Writer) error {
		if len(view.Quotas) == 0 {
			env.Say("no quota applies to %s", path)
			return nil
		}
		return print.QuotaTable(w, view.Quotas)
	})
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
