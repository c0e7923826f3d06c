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
		Use: "quota FOLDER [SIZE | none]", Short: "Limit the sizes of all volumes below a folder together",
		Long: `Limit the sizes of all volumes below a folder together, whatever they take on the disks; "none" ends that. Clones count with their whole size, snapshots not at all. What would not fit
into the quotas of all folders it is in is refused; what is there already stays. Without SIZE, show the quotas that hold.`,
		Example: `  pstorage -c pcs1 quota logs 10T
  pstorage -c pcs1 quota logs
  pstorage -c pcs1 quota / none`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) < 1 || len(args) > 2 {
				return cmdutil.Usagef("FOLDER is needed, and SIZE or none to set its quota")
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
			env.Say("no quota holds for %s", path)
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
		return 0, cmdutil.Usagef("a quota of 0: it has to be more, or none")
	}
	return n, nil
}
