package security

import (
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/console/signin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/trust"
)

// ConsoleCommand returns `pstorage console`.
func ConsoleCommand(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "console", Short: "Sign in to the web console and manage its accounts",
		Long: `Manage access to the web console. Every metadata server serves the console, on port 2580 by default.
You can sign in with an account or with a one-time link.

All subcommands except authority require the admin role.`,
		Example: "  pstorage -c pcs1 console link\n  pstorage -c pcs1 console account-create anna --role admin",
		Args:    env.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(consoleLinkCommand(env), consoleAuthorityCommand(env), consoleCreateCommand(env),
		consoleSetCommand(env), consoleListCommand(env), consoleDeleteCommand(env))
	return cmd
}

func consoleLinkCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "link", Short: "Print a one-time sign-in link for the console",
		Long: `Print a link that signs one browser in as an administrator. The link expires after an hour. Protect
it like a password.

The link is valid for the console of one metadata server, and works even if the cluster has no
leader.`,
		Example: "  pstorage -c pcs1 console link",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(runConsoleLink),
	}
}

func runConsoleLink(ctx context.Context, env *cmdutil.Env, _ []string) error {
	link, err := env.Admin().ConsoleLink(ctx)
	return env.Result(map[string]string{"url": link}, err, "%s", link)
}

func consoleAuthorityCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "authority", Short: "Print the CA certificate for browsers to trust",
		Long: `Write the cluster's CA certificate to standard output, and its SHA-256 fingerprint to standard
error. Import the certificate into your browser to avoid certificate warnings when you open the
console.`,
		Example: "  pstorage -c pcs1 console authority >pcs1.crt",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(runConsoleAuthority),
	}
}

func runConsoleAuthority(ctx context.Context, env *cmdutil.Env, _ []string) error {
	der, err := env.Admin().Authority(ctx)
	if err != nil {
		return err
	}
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	fingerprint := fmt.Sprintf("% X", trust.Fingerprint(der))
	return env.Show(map[string]string{"certificate": certificate, "sha256": fingerprint}, func(w io.Writer) error {
		fmt.Fprintln(env.Err, "SHA-256:", fingerprint)
		_, err := io.WriteString(w, certificate)
		return err
	})
}

const passwordHelp = "\n\nThe command prompts for the password. Without a terminal, it reads one line from standard input."

// accountOptions are the options of account-create and account-set.
type accountOptions struct {
	create    bool
	role      string
	roleGiven func() bool
}

func consoleCreateCommand(env *cmdutil.Env) *cobra.Command {
	o := accountOptions{create: true}
	cmd := &cobra.Command{
		Use: "account-create NAME [--role ROLE]", Short: "Create a console account",
		Long:    "Create an account that can sign in to the console on any metadata server." + passwordHelp,
		Example: "  pstorage -c pcs1 console account-create anna\n  pstorage -c pcs1 console account-create support --role viewer <password",
		Args:    cmdutil.Exactly("NAME"),
		RunE:    env.RunE(o.run),
	}
	o.addRole(cmd, signin.Admin)
	return cmd
}

func consoleSetCommand(env *cmdutil.Env) *cobra.Command {
	var o accountOptions
	cmd := &cobra.Command{
		Use: "account-set NAME [--role ROLE]", Short: "Change the password or role of a console account",
		Long:    "Change an account's password and end its sessions. With --role, change only its role." + passwordHelp,
		Example: "  pstorage -c pcs1 console account-set anna\n  pstorage -c pcs1 console account-set anna --role viewer",
		Args:    cmdutil.Exactly("NAME"),
		RunE:    env.RunE(o.run),
	}
	o.addRole(cmd, "")
	return cmd
}

func (o *accountOptions) addRole(cmd *cobra.Command, standard string) {
	cmd.Flags().StringVar(&o.role, "role", standard, "account `ROLE`: admin, or viewer for read-only access")
	_ = cmd.RegisterFlagCompletionFunc("role", cobra.FixedCompletions([]string{signin.Admin, signin.Viewer}, cobra.ShellCompDirectiveNoFileComp))
	o.roleGiven = func() bool { return cmd.Flags().Changed("role") }
}

func (o *accountOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	account, err := o.set(ctx, env, args[0])
	return env.Result(account, err, "%s can sign in as %s", args[0], account.Role)
}

func (o *accountOptions) set(ctx context.Context, env *cmdutil.Env, name string) (none admin.ConsoleAccount, err error) {
	if !o.create && o.roleGiven() {
		return env.Admin().SetConsoleRole(ctx, name, o.role)
	}
	if err := admin.CheckConsoleRole(o.role); err != nil && o.create { // before it asks for a password
		return none, err
	}
	password, err := consolePassword(env)
	switch {
	case err != nil:
		return none, err
	case o.create:
		return env.Admin().CreateConsoleAccount(ctx, name, o.role, password)
	}
	return env.Admin().SetConsolePassword(ctx, name, password)
}

// consolePassword asks twice for a new password. Without a terminal it reads a line of standard
// input.
func consolePassword(env *cmdutil.Env) (string, error) {
	password, err := env.NewSecret(signin.MaxPassword)
	if err != nil {
		return "", err
	}
	return password, admin.RefuseBlank(password)
}

func consoleListCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "account-list", Short: "List console accounts", Example: "  pstorage -c pcs1 console account-list", Args: cmdutil.Exactly(),
		RunE: env.RunE(runListAccounts),
	}
}

func runListAccounts(ctx context.Context, env *cmdutil.Env, _ []string) error {
	all, err := env.Admin().ConsoleAccounts(ctx)
	if err != nil {
		return err
	}
	var rows [][]string
	for _, a := range all {
		rows = append(rows, []string{a.Name, a.Role, time.Unix(a.Changed, 0).Format(time.DateTime)})
	}
	return env.Show(all, func(w io.Writer) error { return print.Table(w, []string{"NAME", "ROLE", "CHANGED"}, rows) })
}

func consoleDeleteCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "account-delete NAME", Short: "Delete a console account and end its sessions",
		Example: "  pstorage -c pcs1 console account-delete anna", Args: cmdutil.Exactly("NAME"),
		RunE: env.RunE(runDeleteAccount),
	}
}

func runDeleteAccount(ctx context.Context, env *cmdutil.Env, args []string) error {
	err := env.Admin().DeleteConsoleAccount(ctx, args[0])
	return env.Done(err, "deleted account %s", args[0])
}
