package hosts

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
)

type passwordOptions struct {
	file   string
	remove bool
}

// SetPasswordCommand returns `pstorage set-password`.
func SetPasswordCommand(env *cmdutil.Env) *cobra.Command {
	var o passwordOptions
	cmd := &cobra.Command{
		Use: "set-password [--password-file FILE | --remove]", Short: "Set, change or remove the cluster password",
		Long: `Set the password with which hosts can join the cluster. Change it after you revoke or remove a host
that knew it. Hosts that have already joined keep their access, and tokens stay valid.

Run the command on a host that has joined with the admin role. It does not ask for the old password.`,
		Example: "  pstorage set-password\n  pstorage set-password --remove",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVar(&o.file, "password-file", "", "read the new password from `FILE`")
	cmd.Flags().BoolVar(&o.remove, "remove", false, "remove the password, so that hosts can join only with tokens")
	return cmd
}

func (o *passwordOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	if o.remove && o.file != "" {
		return cmdutil.Usagef("--remove cannot be combined with --password-file")
	}
	if o.remove {
		return env.Done(env.Admin().RemovePassword(ctx), "the cluster password was removed; hosts can join only with tokens")
	}
	password, err := env.Password(true, o.file, true)
	if err != nil {
		return err
	}
	return env.Done(env.Admin().SetPassword(ctx, password[0]), "the cluster password was changed")
}
