package security

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/console/signin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
)

func ConsoleCommand(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "console", Short: "Sign in to the web console, and manage its accounts",
		Long:    "Every metadata server serves a web console, by default on port 2580. Without an account, a link lets you in.",
		Example: "  pstorage -c pcs1 console link\n  pstorage -c pcs1 console account-create anna --role admin",
		Args:    env.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(consoleLinkCommand(env), consoleAuthorityCommand(env), consoleCreateCommand(env), consoleSetCommand(env), consoleListCommand(env), consoleDeleteCommand(env))
	return cmd
}

// withAccounts calls f with a client of the console's accounts, and explains its error.
func withAccounts(env *cmdutil.Env, cmd *cobra.Command, what string, f func(context.Context, metapb.ConsoleClient) error) error {
	return env.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
		switch err := f(ctx, metapb.NewConsoleClient(c)); status.Code(err) {
		case codes.NotFound:
			return cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("%s: there is no such account (account-list shows them)", what))
		case codes.Unimplemented:
			return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s: the leading metadata server is of a version without a console: upgrade it", what))
		default:
			return env.Explain(what, err)
		}
	})
}

func consoleLinkCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "link", Short: "Print a link that signs you in to the console",
		Long: `Print a link that signs one browser in as an admin, within an hour. Hand it on like a password.
It is for the console of one metadata server, and works even if that has no leader.`,
		Example: "  pstorage -c pcs1 console link",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				link, err := consoleLink(ctx, env, c)
				if err != nil {
					return err
				}
				return env.Show(map[string]string{"url": link}, func(w io.Writer) error {
					_, err := fmt.Fprintln(w, link)
					return err
				})
			})
		},
	}
}

// consoleLink asks the metadata servers in turn, beginning with the one that has answered first.
func consoleLink(ctx context.Context, env *cmdutil.Env, c *client.Client) (string, error) {
	members, err := c.Members(ctx, &metapb.MembersRequest{})
	if err != nil {
		return "", env.Explain("link", err)
	}
	for _, address := range slices.Concat([]string{c.Leader()}, members.GetClientAddresses()) {
		asking, cancel := context.WithTimeout(ctx, cmdutil.PresentTime)
		reply, err := metapb.NewConsoleClient(c.At(address)).MakeLink(asking, &metapb.MakeLinkRequest{})
		cancel()
		if err == nil || status.Code(err) == codes.PermissionDenied {
			return reply.GetUrl(), env.Explain("link", err)
		}
	}
	return "", cmdutil.Coded(cmdutil.ExitRefused, errors.New("no metadata server serves a console: their logs say why, and --console gives them an address for it"))
}

func consoleAuthorityCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "authority", Short: "Print the certificate that browsers have to trust",
		Long:    "Write the certificate of the cluster's authority to standard output, and its fingerprint to standard error.",
		Example: "  pstorage -c pcs1 console authority >pcs1.crt",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				reply, err := meta.ListNodes(ctx, &metapb.ListNodesRequest{})
				if err != nil {
					return env.Explain("authority", err)
				}
				if len(reply.GetAuthority()) == 0 {
					return cmdutil.Coded(cmdutil.ExitUnreachable, errors.New("the cluster has no certificate authority yet: it gets one when all metadata servers are upgraded"))
				}
				certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: reply.GetAuthority()}))
				fingerprint := fmt.Sprintf("% X", trust.Fingerprint(reply.GetAuthority()))
				return env.Show(map[string]string{"certificate": certificate, "sha256": fingerprint}, func(w io.Writer) error {
					fmt.Fprintln(env.Err, "SHA-256:", fingerprint)
					_, err := io.WriteString(w, certificate)
					return err
				})
			})
		},
	}
}

// consoleAccount is the view of an account.
type consoleAccount struct {
	Name    string `json:"name"`
	Role    string `json:"role"`
	Changed int64  `json:"changed_unix"`
}

func newConsoleAccount(a *metapb.ConsoleAccount) consoleAccount {
	return consoleAccount{a.GetName(), a.GetRole(), a.GetChangedUnix()}
}

const passwordHelp = " The password is asked for; without a terminal it is a line of standard input."

func roleFlag(cmd *cobra.Command, role *string, standard string) {
	cmd.Flags().StringVar(role, "role", standard, "`ROLE` of the account: admin, or viewer, who can only look")
	_ = cmd.RegisterFlagCompletionFunc("role", cobra.FixedCompletions([]string{signin.Admin, signin.Viewer}, cobra.ShellCompDirectiveNoFileComp))
}

func consoleCreateCommand(env *cmdutil.Env) *cobra.Command {
	request := &metapb.SetConsoleAccountRequest{Create: true}
	cmd := &cobra.Command{
		Use: "account-create NAME [--role ROLE]", Short: "Create an account for the console",
		Long:    "Create an account for the consoles of all metadata servers." + passwordHelp,
		Example: "  pstorage -c pcs1 console account-create anna\n  pstorage -c pcs1 console account-create support --role viewer <password",
		Args:    cmdutil.Exactly("NAME"),
		RunE:    func(cmd *cobra.Command, args []string) error { return setConsoleAccount(env, cmd, args[0], request) },
	}
	roleFlag(cmd, &request.Role, signin.Admin)
	return cmd
}

func consoleSetCommand(env *cmdutil.Env) *cobra.Command {
	request := &metapb.SetConsoleAccountRequest{}
	cmd := &cobra.Command{
		Use: "account-set NAME [--role ROLE]", Short: "Change the password or the role of an account",
		Long:    "Change an account's password, which ends its sessions; or, with --role, only its role." + passwordHelp,
		Example: "  pstorage -c pcs1 console account-set anna\n  pstorage -c pcs1 console account-set anna --role viewer",
		Args:    cmdutil.Exactly("NAME"),
		RunE:    func(cmd *cobra.Command, args []string) error { return setConsoleAccount(env, cmd, args[0], request) },
	}
	roleFlag(cmd, &request.Role, "")
	return cmd
}

func setConsoleAccount(env *cmdutil.Env, cmd *cobra.Command, name string, request *metapb.SetConsoleAccountRequest) error {
	if role := request.Role; role != signin.Admin && role != signin.Viewer && cmd.Flags().Changed("role") {
		return cmdutil.Usagef("--role %s: must be admin or viewer", role)
	}
	if request.Name = name; request.Create || request.Role == "" {
		password, err := ConsolePassword(env)
		if err != nil {
			return err
		}
		if request.Hash, err = signin.Hash(password); err != nil {
			return cmdutil.Coded(cmdutil.ExitUsage, err)
		}
	}
	return withAccounts(env, cmd, "account "+name, func(ctx context.Context, accounts metapb.ConsoleClient) error {
		account, err := accounts.SetConsoleAccount(ctx, request)
		if err != nil {
			return err
		}
		return env.Show(newConsoleAccount(account), func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "%s can sign in as %s\n", name, account.GetRole())
			return err
		})
	})
}

// ConsolePassword asks twice for a new password. Without a terminal it reads a line of standard
// input.
func ConsolePassword(env *cmdutil.Env) (string, error) {
	password, err := readConsolePassword(env)
	if err != nil {
		return "", err
	}
	return password, cmdutil.RefuseBlank(password)
}

func readConsolePassword(env *cmdutil.Env) (string, error) {
	if !env.Interactive {
		return env.SecretLine(signin.MaxPassword)
	}
	first, err := env.Prompt("Enter password: ")
	if err != nil {
		return "", err
	}
	second, err := env.Prompt("Verify password: ")
	if err == nil && !bytes.Equal(first, second) {
		err = cmdutil.Usagef("the two passwords differ")
	}
	return string(first), err
}

func consoleListCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "account-list", Short: "List the console's accounts", Example: "  pstorage -c pcs1 console account-list", Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withAccounts(env, cmd, "accounts", func(ctx context.Context, accounts metapb.ConsoleClient) error {
				reply, err := accounts.ListConsoleAccounts(ctx, &metapb.ListConsoleAccountsRequest{})
				if err != nil {
					return err
				}
				var shown []consoleAccount
				var rows [][]string
				for _, account := range reply.GetAccounts() {
					shown = append(shown, newConsoleAccount(account))
					rows = append(rows, []string{account.GetName(), account.GetRole(), time.Unix(account.GetChangedUnix(), 0).Format(time.DateTime)})
				}
				return env.Show(shown, func(w io.Writer) error { return print.Table(w, []string{"NAME", "ROLE", "CHANGED"}, rows) })
			})
		},
	}
}

func consoleDeleteCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "account-delete NAME", Short: "Delete an account, and end its sessions", Example: "  pstorage -c pcs1 console account-delete anna", Args: cmdutil.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withAccounts(env, cmd, "account "+args[0], func(ctx context.Context, accounts metapb.ConsoleClient) error {
				_, err := accounts.DeleteConsoleAccount(ctx, &metapb.DeleteConsoleAccountRequest{Name: args[0]})
				if err == nil {
					env.Say("deleted account %s", args[0])
				}
				return err
			})
		},
	}
}
