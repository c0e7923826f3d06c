package fsm

import (
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

// Limits of accounts and of volumes' reservations.
const (
	maxAccounts = 1024
	maxUser     = 255
	maxSealed   = 512
	// maxReservations is the most bytes of one volume's reservations.
	maxReservations = 512 << 10
	// MaxOutsiders is the most initiator ports that are recorded as taking a volume for another one.
	MaxOutsiders = 1024
	// MaxKnownInitiators is the most initiator ports that are recorded as having identified a volume.
	MaxKnownInitiators = 1024
	// KeyMarkSize is the size of the mark by which servers recognize the cluster's key.
	KeyMarkSize = 16
)

// accountTable has the CHAP accounts, in the bucket "accounts".
type accountTable struct{ tx *txn }

// get returns an account, nil if there is none.
func (accounts accountTable) get(user string) *fsmpb.Account {
	a := &fsmpb.Account{}
	if !accounts.tx.getMessage(accounts.tx.accounts, []byte(user), a) {
		return nil
	}
	return a
}

// set creates an account or changes its secret, which the leader has sealed already.
func (accounts accountTable) set(c *fsmpb.SetAccount) (*fsmpb.Account, error) {
	if err := checkAccount(c); err != nil {
		return nil, err
	}
	have := accounts.get(c.User)
	switch {
	case c.Create && have != nil:
		return nil, fmt.Errorf("account %s: %w", c.User, ErrExists)
	case !c.Create && have == nil:
		return nil, fmt.Errorf("account %s: %w", c.User, ErrUnknownAccount)
	}
	if n := len(keysWith(accounts.tx.accounts, nil)); c.Create && n >= maxAccounts {
		return nil, fmt.Errorf("the maximum of %d accounts has been reached: %w", maxAccounts, ErrInvalid)
	}
	a := &fsmpb.Account{User: c.User, Sealed: c.Sealed, Changed: c.Changed, Revision: accounts.tx.count(lastTargetKey)}
	if a.Id = have.GetId(); c.Create && accounts.tx.level() >= SANLevel {
		a.Id = a.Revision
	}
	accounts.tx.putMessage(accounts.tx.accounts, []byte(c.User), a)
	return a, nil
}

func checkAccount(c *fsmpb.SetAccount) error {
	bad := c.User == "" || len(c.User) > maxUser || !utf8.ValidString(c.User)
	for _, r := range c.User {
		bad = bad || r < ' ' || r == 0x7f
	}
	if bad || len(c.Sealed) == 0 || len(c.Sealed) > maxSealed {
		return fmt.Errorf("account %q: the name must be 1 to %d bytes of printable text: %w", shorten(c.User), maxUser, ErrInvalid)
	}
	return nil
}

// delete deletes an account that no target or host group uses.
func (accounts accountTable) delete(c *fsmpb.DeleteAccount) error {
	if c.User == "" || accounts.get(c.User) == nil {
		return fmt.Errorf("account %s: %w", shorten(c.User), ErrUnknownAccount)
	}
	for _, t := range accounts.tx.targetList() {
		if t.Account == c.User || t.Mutual == c.User {
			return fmt.Errorf("account %s is used by target %s: %w", c.User, t.Name, ErrInUse)
		}
	}
	for _, g := range hostGroupTable(accounts).list() {
		if g.Account == c.User {
			return fmt.Errorf("account %s is used by host group %s: %w", c.User, g.Name, ErrInUse)
		}
	}
	accounts.tx.delete(accounts.tx.accounts, []byte(c.User))
	return nil
}

// reservationTable has the SCSI reservations of volumes, in the bucket "reservations".
type reservationTable struct{ tx *txn }

func (reservations reservationTable) get(file uint64) *fsmpb.Reservations {
	r := &fsmpb.Reservations{}
	reservations.tx.getMessage(reservations.tx.reservations, nodeKey(file), r)
	return r
}

// save replaces a volume's reservations, for the holder. If they equal the stored ones and follow
// the same revision, the holder has lost the answer and repeats its call; that succeeds.
func (reservations reservationTable) save(c *fsmpb.SaveReservations) (*fsmpb.Reservations, error) {
	if len(c.State) > maxReservations {
		return nil, fmt.Errorf("reservations of file %d: %d bytes exceed the maximum of %d: %w", c.File, len(c.State), maxReservations, ErrInvalid)
	}
	if err := errors.Join(checkPorts(c.Outsiders.GetPorts(), MaxOutsiders), checkPorts(c.Known.GetPorts(), MaxKnownInitiators)); err != nil {
		return nil, fmt.Errorf("reservations of file %d: %w", c.File, err)
	}
	n, err := reservations.tx.held(c.File, c.Epoch, c.Client)
	if err != nil {
		return nil, err
	}
	have := reservations.get(c.File)
	next := &fsmpb.Reservations{Revision: c.Revision + 1, State: c.State, Outsiders: have.Outsiders, Known: have.Known}
	if c.Outsiders != nil {
		next.Outsiders = c.Outsiders.Ports
	}
	if c.Known != nil {
		next.Known = c.Known.Ports
	}
	switch {
	case proto.Equal(have, next):
		return have, nil
	case have.Revision != c.Revision:
		return nil, fmt.Errorf("reservations of file %d: revision %d, now %d: %w", c.File, c.Revision, have.Revision, ErrRevision)
	}
	reservations.tx.putMessage(reservations.tx.reservations, nodeKey(c.File), next)
	formerInitiatorTable(reservations).remove(c.File, n, slices.Concat(c.Known.GetPorts(), c.Outsiders.GetPorts()))
	if c.Known.GetMore() {
		reservations.tx.forgetInitiators(c.File, n)
		reservations.tx.putNode(c.File, n)
	}
	return next, nil
}

// setKey stores the mark of the key that accounts are sealed with, unless there is one already, and
// returns the stored mark.
func (accounts accountTable) setKey(c *fsmpb.SetKey) ([]byte, error) {
	if len(c.Mark) != KeyMarkSize {
		return nil, fmt.Errorf("invalid key fingerprint of %d bytes: %w", len(c.Mark), ErrInvalid)
	}
	if have := accounts.tx.cluster.Get(keyKey); have != nil {
		return slices.Clone(have), nil
	}
	accounts.tx.put(accounts.tx.cluster, keyKey, c.Mark)
	return slices.Clone(c.Mark), nil
}
