package admin

import (
	"context"

	"pstorage/admin/views"
	"pstorage/meta/targetpb"
)

// Limits of a CHAP secret (RFC 7143, 12.1.3): at least 96 bits, and at most what one length byte
// allows.
const (
	minCHAPSecret = 12
	MaxCHAPSecret = 255
)

var errNoCHAPUser = Errorf(Invalid, "an account name is required (for example, -u user1)")

// CheckCHAPSecret refuses a secret that is too short, too long or blank.
func CheckCHAPSecret(secret []byte) error {
	if len(secret) < minCHAPSecret || len(secret) > MaxCHAPSecret {
		return Errorf(Invalid, "a CHAP password must be %d to %d bytes long (Windows accepts at most 16)", minCHAPSecret, MaxCHAPSecret)
	}
	return RefuseBlank(string(secret))
}

// CHAPAccounts returns the named CHAP account, or all of them if user is empty.
func (c *Client) CHAPAccounts(ctx context.Context, user string) ([]views.Account, error) {
	reply, err := callTargets(ctx, c, "list accounts", targetpb.TargetsClient.ListAccounts, &targetpb.ListAccountsRequest{User: user})
	if err == nil && user != "" && len(reply.GetAccounts()) != 1 {
		return nil, Errorf(NotFound, "account %s does not exist; run %q to list the accounts", user, "pstorage-iscsi account-list")
	}
	return views.NewAccounts(reply.GetAccounts()), err
}

// CheckCHAPAccount reports whether PutCHAPAccount would refuse the name, so that an interface can
// fail before it asks for a secret.
func (c *Client) CheckCHAPAccount(ctx context.Context, user string, create bool) error {
	if user == "" {
		return errNoCHAPUser
	}
	reply, err := callTargets(ctx, c, "account "+user, targetpb.TargetsClient.ListAccounts, &targetpb.ListAccountsRequest{User: user})
	switch exists := len(reply.GetAccounts()) > 0; {
	case err != nil && CodeOf(err) != NotFound:
		return err
	case !create && !exists:
		return Errorf(NotFound, "account %s does not exist", user)
	case create && exists:
		return Errorf(Exists, "account %s already exists", user)
	}
	return nil
}

// PutCHAPAccount creates a CHAP account, or changes the secret of an existing one for later logins.
func (c *Client) PutCHAPAccount(ctx context.Context, user string, secret []byte, create bool) (views.Account, error) {
	if err := CheckCHAPSecret(secret); err != nil {
		return views.Account{}, err
	}
	what, method := "set account ", targetpb.TargetsClient.SetAccount
	if create {
		what, method = "create account ", targetpb.TargetsClient.CreateAccount
	}
	account, err := callTargets(ctx, c, what+user, method, &targetpb.AccountRequest{User: user, Secret: secret})
	return views.NewAccounts([]*targetpb.Account{account})[0], err
}

// DeleteCHAPAccount deletes a CHAP account that no target uses.
func (c *Client) DeleteCHAPAccount(ctx context.Context, user string) error {
	if user == "" {
		return errNoCHAPUser
	}
	_, err := callTargets(ctx, c, "delete account "+user, targetpb.TargetsClient.DeleteAccount, &targetpb.DeleteAccountRequest{User: user})
	return err
}
