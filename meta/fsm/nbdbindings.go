package fsm

import (
	"crypto/sha256"
	"fmt"

	"pstorage/meta/fsm/fsmpb"
)

const (
	// nbdBindingPrefix is followed by the SHA-256 of the export name, and the client. Part of the
	// format.
	nbdBindingPrefix = "nbd-client/"
	maxNbdBindings   = 1 << 16
)

// nbdBindingTable records the data that the NBD clients of an address use under an export name, so
// that no front end gives other data to one that reconnects (target/nbd/bindings.go).
type nbdBindingTable struct{ tx *txn }

func (t nbdBindingTable) records() boundedTable {
	return boundedTable{t.tx, nbdBindingPrefix, maxNbdBindings}
}

func nbdBindingKey(b *fsmpb.NbdBinding) []byte {
	name := sha256.Sum256([]byte(b.Export)) // it can have 4 KiB
	return append(name[:], b.Client...)
}

// get returns an empty record if there is none.
func (t nbdBindingTable) get(b *fsmpb.NbdBinding) *fsmpb.NbdBinding {
	have := &fsmpb.NbdBinding{}
	t.records().get(nbdBindingKey(b), have)
	return have
}

// RecordedNbdBinding returns the record for the export and client of a binding, which may be empty.
func RecordedNbdBinding(v *View, b *fsmpb.NbdBinding) *fsmpb.NbdBinding {
	return nbdBindingTable{v.txn}.get(b)
}

// bind records a binding, or marks an existing one to another volume as blocked. It returns the
// earlier record, which is empty if the call is a repeat.
func (t nbdBindingTable) bind(b *fsmpb.NbdBinding) (*fsmpb.NbdBinding, error) {
	if !printable(b.Client) || !printable(b.Volume) || b.Owner == 0 {
		return nil, fmt.Errorf("binding of NBD client %q: %w", shorten(b.Client), ErrInvalid)
	}
	have := t.get(b)
	switch {
	case have.Volume == b.Volume && have.Owner == b.Owner && !have.Blocked:
		return &fsmpb.NbdBinding{}, nil
	case have.Volume == b.Volume, have.Volume == "":
		t.records().put(nbdBindingKey(b), &fsmpb.NbdBinding{Volume: b.Volume, Owner: b.Owner})
	default:
		t.records().put(nbdBindingKey(b), &fsmpb.NbdBinding{Volume: have.Volume, Owner: have.Owner, Blocked: true})
	}
	return have, nil
}

// unbind deletes a binding. A front end names its owner, because the client may have connected to
// another one since. An administrator names none, and can delete only a blocked binding, because
// any other may protect a running guest.
func (t nbdBindingTable) unbind(b *fsmpb.NbdBinding) error {
	switch have := t.get(b); {
	case b.Owner == 0 && !have.Blocked:
		return fmt.Errorf("client %s of %s: %w", shorten(b.Client), shorten(b.Export), ErrNotBlocked)
	case b.Owner == 0, b.Owner == have.Owner:
		t.records().delete(nbdBindingKey(b))
	}
	return nil
}
