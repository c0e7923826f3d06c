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

// BoundVolume returns the volume that is recorded for the export and client of a binding, or "".
func BoundVolume(v *View, b *fsmpb.NbdBinding) string { return nbdBindingTable{v.txn}.get(b).Volume }

// bind records a binding, unless one to another volume exists. It returns the earlier record, which
// is empty if the call is a repeat.
func (t nbdBindingTable) bind(b *fsmpb.NbdBinding) (*fsmpb.NbdBinding, error) {
	if !printable(b.Client) || !printable(b.Volume) || b.Owner == 0 {
		return nil, fmt.Errorf("binding of NBD client %q: %w", shorten(b.Client), ErrInvalid)
	}
	have := t.get(b)
	switch {
	case have.Volume == b.Volume && have.Owner == b.Owner:
		return &fsmpb.NbdBinding{}, nil
	case have.Volume == b.Volume, have.Volume == "":
		t.records().put(nbdBindingKey(b), &fsmpb.NbdBinding{Volume: b.Volume, Owner: b.Owner})
	}
	return have, nil
}

// unbind deletes a binding. A front end names its owner, because the client may have connected to
// another one since. An administrator names none.
func (t nbdBindingTable) unbind(b *fsmpb.NbdBinding) error {
	switch have := t.get(b); {
	case b.Owner == 0 && have.Volume == "":
		return fmt.Errorf("client %s of %s: %w", shorten(b.Client), shorten(b.Export), ErrUnknownBinding)
	case b.Owner == 0, b.Owner == have.Owner:
		t.records().delete(nbdBindingKey(b))
	}
	return nil
}
