package cli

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

	"pstorage/cli/console/signin"
	"pstorage/cli/print"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
)

func (a *app) consoleCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "console", Short: "Sign in to the web console, and manage its accounts",
		Long:    "Every metadata server serves a web console, by default on port 2580. Without an account, a link lets you in.",
		Example: "  pstorage -c pcs1 console link\n  pstorage -c pcs1 console account-create anna --role admin",
		Args:    a.unknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(a.consoleLinkCommand(), a.consoleAuthorityCommand(), a.consoleCreateCommand(), a.consoleSetCommand(), a.consoleListCommand(), a.consoleDeleteCommand())
	return cmd
}

// withClient is withMeta for commands that need other services of the metadata servers.
func (a *app) withClient(cmd *cobra.Command, f func(context.Context, *client.Client) error) error {
	return a.withMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		c, ok := meta.(*client.Client)
		if !ok {
			return errors.ErrUnsupported
		}
		return f(ctx, c)
	})
}

// withAccounts calls f with a client of the console's accounts, and explains its error.
func (a *app) withAccounts(cmd *cobra.Command, what string, f func(context.Context, metapb.ConsoleClient) error) error {
	return a.withClient(cmd, func(ctx context.Context, c *client.Client) error {
		switch err := f(ctx, metapb.NewConsoleClient(c)); status.Code(err) {
		case codes.NotFound:
			return coded(exitNotFound, fmt.Errorf("%s: there is no such account (account-list shows them)", what))
		case codes.Unimplemented:
			return coded(exitRefused, fmt.Errorf("%s: the leading metadata server is of a version without a console: upgrade it", what))
		default:
			return a.explain(what, err)
		}
	})
}

func (a *app) consoleLinkCommand() *cobra.Command {
	return &cobra.Command{
		Use: "link", Short: "Print a link that signs you in to the console",
		Long: `Print a link that signs one browser in as an admin, within an hour. Hand it on like a password.
It is for the console of one metadata server, and works even if that has no leader.`,
		Example: "  pstorage -c pcs1 console link",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withClient(cmd, func(ctx context.Context, c *client.Client) error {
				link, err := a.consoleLink(ctx, c)
				if err != nil {
					return err
				}
				return a.show(map[string]string{"url": link}, func(w io.Writer) error {
					_, err := fmt.Fprintln(w, link)
					return err
				})
			})
		},
	}
}

// consoleLink asks the metadata servers in turn, beginning with the one that has answered first.
func (a *app) consoleLink(ctx context.Context, c *client.Client) (string, error) {
	members, err := c.Members(ctx, &metapb.MembersRequest{})
	if err != nil {
		return "", a.explain("link", err)
	}
	for _, address := range slices.Concat([]string{c.Leader()}, members.GetClientAddresses()) {
		asking, cancel := context.WithTimeout(ctx, presentTime)
		reply, err := metapb.NewConsoleClient(c.At(address)).MakeLink(asking, &metapb.MakeLinkRequest{})
		cancel()
		if err == nil || status.Code(err) == codes.PermissionDenied {
			return reply.GetUrl(), a.explain("link", err)
		}
	}
	return "", coded(exitRefused, errors.New("no metadata server serves a console: their logs say why, and --console gives them an address for it"))
}

func (a *app) consoleAuthorityCommand() *cobra.Command {
	return &cobra.Command{
		Use: "authority", Short: "Print the certificate that browsers have to trust",
		Long:    "Write the certificate of the cluster's authority to standard output, and its fingerprint to standard error.",
		Example: "  pstorage -c pcs1 console authority >pcs1.crt",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				reply, err := meta.ListNodes(ctx, &metapb.ListNodesRequest{})
				if err != nil {
					return a.explain("authority", err)
				}
				if len(reply.GetAuthority()) == 0 {
					return coded(exitUnreachable, errors.New("the cluster has no certificate authority yet: it gets one when all metadata servers are upgraded"))
				}
				certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: reply.GetAuthority()}))
				fingerprint := fmt.Sprintf("% X", trust.Fingerprint(reply.GetAuthority()))
				return a.show(map[string]string{"certificate": certificate, "sha256": fingerprint}, func(w io.Writer) error {
					fmt.Fprintln(a.err, "SHA-256:", fingerprint)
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

func (a *app) consoleCreateCommand() *cobra.Command {
	request := &metapb.SetConsoleAccountRequest{Create: true}
	cmd := &cobra.Command{
		Use: "account-create NAME [--role ROLE]", Short: "Create an account for the console",
		Long:    "Create an account for the consoles of all metadata servers." + passwordHelp,
		Example: "  pstorage -c pcs1 console account-create anna\n  pstorage -c pcs1 console account-create support --role viewer <password",
		Args:    exactly("NAME"),
		RunE:    func(cmd *cobra.Command, args []string) error { return a.setConsoleAccount(cmd, args[0], request) },
	}
	roleFlag(cmd, &request.Role, signin.Admin)
	return cmd
}

func (a *app) consoleSetCommand() *cobra.Command {
	request := &metapb.SetConsoleAccountRequest{}
	cmd := &cobra.Command{
		Use: "account-set NAME [--role ROLE]", Short: "Change the password or the role of an account",
		Long:    "Change an account's password, which ends its sessions; or, with --role, only its role." + passwordHelp,
		Example: "  pstorage -c pcs1 console account-set anna\n  pstorage -c pcs1 console account-set anna --role viewer",
		Args:    exactly("NAME"),
		RunE:    func(cmd *cobra.Command, args []string) error { return a.setConsoleAccount(cmd, args[0], request) },
	}
	roleFlag(cmd, &request.Role, "")
	return cmd
}

func (a *app) setConsoleAccount(cmd *cobra.Command, name string, request *metapb.SetConsoleAccountRequest) error {
	if role := request.Role; role != signin.Admin && role != signin.Viewer && cmd.Flags().Changed("role") {
		return usagef("--role %s: must be admin or viewer", role)
	}
	if request.Name = name; request.Create || request.Role == "" {
		password, err := a.consolePassword()
		if err != nil {
			return err
		}
		if request.Hash, err = signin.Hash(password); err != nil {
			return coded(exitUsage, err)
		}
	}
	return a.withAccounts(cmd, "account "+name, func(ctx context.Context, accounts metapb.ConsoleClient) error {
		account, err := accounts.SetConsoleAccount(ctx, request)
		if err != nil {
			return err
		}
		return a.show(newConsoleAccount(account), func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "%s can sign in as %s\n", name, account.GetRole())
			return err
		})
	})
}

// consolePassword asks twice for a new password. Without a terminal it reads a line of standard
// input.
func (a *app) consolePassword() (string, error) {
	password, err := a.readConsolePassword()
	if err != nil {
		return "", err
	}
	return password, refuseBlank(password)
}

func (a *app) readConsolePassword() (string, error) {
	if !a.interactive {
		return a.secretLine(signin.MaxPassword)
	}
	first, err := a.prompt("Enter password: ")
	if err != nil {
		return "", err
	}
	second, err := a.prompt("Verify password: ")
	if err == nil && !bytes.Equal(first, second) {
		err = usagef("the two passwords differ")
	}
	return string(first), err
}

func (a *app) consoleListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "account-list", Short: "List the console's accounts", Example: "  pstorage -c pcs1 console account-list", Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withAccounts(cmd, "accounts", func(ctx context.Context, accounts metapb.ConsoleClient) error {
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
				return a.show(shown, func(w io.Writer) error { return print.Table(w, []string{"NAME", "ROLE", "CHANGED"}, rows) })
			})
		},
	}
}

func (a *app) consoleDeleteCommand() *cobra.Command {
	return &cobra.Command{
		Use: "account-delete NAME", Short: "Delete an account, and end its sessions", Example: "  pstorage -c pcs1 console account-delete anna", Args: exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withAccounts(cmd, "account "+args[0], func(ctx context.Context, accounts metapb.ConsoleClient) error {
				_, err := accounts.DeleteConsoleAccount(ctx, &metapb.DeleteConsoleAccountRequest{Name: args[0]})
				if err == nil {
					a.say("deleted account %s", args[0])
				}
				return err
			})
		},
	}
}
