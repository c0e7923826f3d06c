package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"

	"pstorage/meta/fsm/fsmpb"
)

// Limits of the web console's accounts. Part of the format.
const (
	maxConsoleAccounts = 256
	maxConsoleHash     = 256
)

// consolePrefix begins the keys of the accounts in the bucket "cluster". Part of the format.
const consolePrefix = "console/"

var consoleName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._@-]{0,63}$`)

// ConsoleAccount returns an account of the web console, nil if there is none.
func (v *View) ConsoleAccount(name string) *fsmpb.ConsoleAccount {
	return consoleAccountTable{v.txn}.get(name)
}

// ConsoleAccounts returns the accounts of the web console, by name.
func (v *View) ConsoleAccounts() (all []*fsmpb.ConsoleAccount) {
	for _, key := range keysWith(v.cluster, []byte(consolePrefix)) {
		all = append(all, consoleAccountTable{v.txn}.get(string(key[len(consolePrefix):])))
	}
	return all
}

// consoleAccountTable has the accounts of the web console, in the bucket "cluster".
type consoleAccountTable struct{ tx *txn }

func (accounts consoleAccountTable) get(name string) *fsmpb.ConsoleAccount {
	a := &fsmpb.ConsoleAccount{}
	if !accounts.tx.getMessage(accounts.tx.cluster, []byte(consolePrefix+name), a) {
		return nil
	}
	return a
}

// set creates or changes an account. Each hash has a salt of its own: so an account that is there
// with the same hash was created by an earlier attempt of the same request.
func (accounts consoleAccountTable) set(c *fsmpb.SetConsoleAccount) (*fsmpb.ConsoleAccount, error) {
	want := c.GetAccount()
	have := accounts.get(want.GetName())
	switch {
	case !consoleName.MatchString(want.GetName()):
		return nil, fmt.Errorf("the name must have 1 to 64 letters, digits or . _ @ -, and must start with a letter or digit: %w", ErrInvalid)
	case c.Create && have != nil && !bytes.Equal(have.Hash, want.Hash):
		return nil, fmt.Errorf("account %s: %w", want.Name, ErrExists)
	case !c.Create && have == nil:
		return nil, fmt.Errorf("account %s: %w", want.Name, ErrUnknownAccount)
	case have == nil && len(keysWith(accounts.tx.cluster, []byte(consolePrefix))) >= maxConsoleAccounts:
		return nil, fmt.Errorf("the maximum of %d console accounts has been reached: %w", maxConsoleAccounts, ErrInvalid)
	}
	next := &fsmpb.ConsoleAccount{Name: want.Name, Role: cmp.Or(want.Role, have.GetRole()), Hash: want.Hash, Changed: want.Changed}
	if len(next.Hash) == 0 {
		next.Hash = have.GetHash()
	}
	if next.Role != "admin" && next.Role != "viewer" {
		return nil, fmt.Errorf("role %q: must be admin or viewer: %w", shorten(next.Role), ErrInvalid)
	}
	if len(next.Hash) == 0 || len(next.Hash) > maxConsoleHash {
		return nil, fmt.Errorf("invalid password hash of %d bytes: %w", len(next.Hash), ErrInvalid)
	}
	accounts.tx.putMessage(accounts.tx.cluster, []byte(consolePrefix+next.Name), next)
	return next, nil
}

func (accounts consoleAccountTable) delete(c *fsmpb.DeleteConsoleAccount) error {
	if accounts.get(c.Name) == nil {
		return fmt.Errorf("account %s: %w", shorten(c.Name), ErrUnknownAccount)
	}
	accounts.tx.delete(accounts.tx.cluster, []byte(consolePrefix+c.Name))
	return nil
}
