package admin

import (
	"context"
	"slices"
	"strings"
	"time"
	"unicode"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/console/signin"
	"pstorage/admin/views"
	"pstorage/internal/smallfile"
	"pstorage/meta/metapb"
)

// ProbeTimeout is how long a metadata server may take to answer that it runs.
const ProbeTimeout = 3 * time.Second

// ConsoleAccount is an account of the web console.
type ConsoleAccount struct {
	Name      string    `json:"name"`
	Role      string    `json:"role"` // admin or viewer
	Changed   int64     `json:"changed_unix"`
	ChangedAt time.Time `json:"changed,omitzero"`
}

// CheckConsoleRole fails unless a role is admin or viewer.
func CheckConsoleRole(role string) error {
	if role != signin.Admin && role != signin.Viewer {
		return Errorf(Invalid, "invalid role %q: must be admin or viewer", role)
	}
	return nil
}

// CreateConsoleAccount creates an account for the consoles of all metadata servers.
func (c *Client) CreateConsoleAccount(ctx context.Context, name, role, password string) (ConsoleAccount, error) {
	if err := CheckConsoleRole(role); err != nil {
		return ConsoleAccount{}, err
	}
	return c.setConsoleAccount(ctx, &metapb.SetConsoleAccountRequest{Create: true, Name: name, Role: role}, &password)
}

// SetConsolePassword changes the password of an account, which ends its sessions.
func (c *Client) SetConsolePassword(ctx context.Context, name, password string) (ConsoleAccount, error) {
	return c.setConsoleAccount(ctx, &metapb.SetConsoleAccountRequest{Name: name}, &password)
}

// SetConsoleRole changes the role of an account.
func (c *Client) SetConsoleRole(ctx context.Context, name, role string) (ConsoleAccount, error) {
	if err := CheckConsoleRole(role); err != nil {
		return ConsoleAccount{}, err
	}
	return c.setConsoleAccount(ctx, &metapb.SetConsoleAccountRequest{Name: name, Role: role}, nil)
}

func (c *Client) setConsoleAccount(ctx context.Context, request *metapb.SetConsoleAccountRequest, password *string) (account ConsoleAccount, err error) {
	if password != nil {
		if err := RefuseBlank(*password); err != nil {
			return account, err
		}
		if request.Hash, err = signin.Hash(*password); err != nil {
			return account, &Error{Invalid, err}
		}
	}
	err = c.withConsole(ctx, "account "+request.Name, func(ctx context.Context, console metapb.ConsoleClient) error {
		a, err := console.SetConsoleAccount(ctx, request)
		account = ConsoleAccount{a.GetName(), a.GetRole(), a.GetChangedUnix(), views.Time(a.GetChangedUnix())}
		return err
	})
	return account, err
}

// ConsoleAccounts returns the accounts of the web console.
func (c *Client) ConsoleAccounts(ctx context.Context) (all []ConsoleAccount, err error) {
	err = c.withConsole(ctx, "accounts", func(ctx context.Context, console metapb.ConsoleClient) error {
		reply, err := console.ListConsoleAccounts(ctx, &metapb.ListConsoleAccountsRequest{})
		for _, a := range reply.GetAccounts() {
			all = append(all, ConsoleAccount{a.GetName(), a.GetRole(), a.GetChangedUnix(), views.Time(a.GetChangedUnix())})
		}
		return err
	})
	return all, err
}

// DeleteConsoleAccount deletes an account, and ends its sessions.
func (c *Client) DeleteConsoleAccount(ctx context.Context, name string) error {
	return c.withConsole(ctx, "account "+name, func(ctx context.Context, console metapb.ConsoleClient) error {
		_, err := console.DeleteConsoleAccount(ctx, &metapb.DeleteConsoleAccountRequest{Name: name})
		return err
	})
}

func (c *Client) withConsole(ctx context.Context, what string, f func(context.Context, metapb.ConsoleClient) error) error {
	return c.do(ctx, what, func(ctx context.Context, conn *Conn) error {
		err := f(ctx, metapb.NewConsoleClient(conn.Client))
		if status.Code(err) == codes.NotFound {
			return Errorf(NotFound, "%s does not exist", what)
		}
		return err
	})
}

// ConsoleLink returns a URL that signs one browser in as an admin. It asks the metadata servers in
// turn, and needs no leader.
func (c *Client) ConsoleLink(ctx context.Context) (url string, err error) {
	err = c.do(ctx, "link", func(ctx context.Context, conn *Conn) error {
		members, err := conn.Client.Members(ctx, &metapb.MembersRequest{})
		if err != nil {
			return err
		}
		for _, address := range slices.Concat([]string{conn.Client.Leader()}, members.GetClientAddresses()) {
			asking, cancel := context.WithTimeout(ctx, ProbeTimeout)
			reply, err := metapb.NewConsoleClient(conn.Client.At(address)).MakeLink(asking, &metapb.MakeLinkRequest{})
			cancel()
			if err == nil || status.Code(err) == codes.PermissionDenied {
				url = reply.GetUrl()
				return err
			}
		}
		return Errorf(Refused, "no metadata server is serving the console; check their logs, or set a listen address with mdsd --console")
	})
	return url, err
}

// RefuseBlank fails if a new secret has no visible character.
func RefuseBlank(secret string) error {
	visible := func(r rune) bool { return !unicode.In(r, unicode.White_Space, unicode.Cc, unicode.Cf) }
	if !strings.ContainsFunc(smallfile.Decode([]byte(secret)), visible) {
		return Errorf(Invalid, "the password must contain at least one visible character")
	}
	return nil
}
