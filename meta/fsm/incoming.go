package fsm

import (
	"bytes"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

// mayImport protects a file that is being imported. Until the import ends, only the client that
// continues it may open the file, and the only snapshot of it is the one that ends the import.
// Otherwise a user could take the partial data for the whole, or change them.
func (tx *txn) mayImport(file uint64, n *fsmpb.Node, snapshot []byte) error {
	switch {
	case bytes.Equal(n.Incoming.GetSnapshot(), snapshot):
		return nil
	case n.Incoming != nil:
		return fmt.Errorf("%s: %w", tx.pathOf(file), ErrImporting)
	}
	return fmt.Errorf("%s: snapshot %s: %w", tx.pathOf(file), snapshotName(snapshot), ErrNotImporting)
}

func checkIncoming(i *fsmpb.Incoming) error {
	none := make([]byte, SnapshotIDSize)
	switch {
	case len(i.GetSnapshot()) != SnapshotIDSize || bytes.Equal(i.Snapshot, none):
		return fmt.Errorf("import of snapshot %x: %w", i.GetSnapshot(), ErrInvalid)
	case len(i.Base) != 0 && (len(i.Base) != SnapshotIDSize || bytes.Equal(i.Base, none) || bytes.Equal(i.Base, i.Snapshot)):
		return fmt.Errorf("incremental import based on %x: %w", i.Base, ErrInvalid)
	case !isOptionalID(i.SnapshotUuid) || !isOptionalID(i.BaseUuid):
		return fmt.Errorf("the UUIDs of an import: %w", ErrInvalid)
	case i.Upto > i.Size || i.Size > MaxSize:
		return fmt.Errorf("import of %d bytes of %d: %w", i.Upto, i.Size, ErrInvalid)
	}
	return nil
}

// checkNewIncoming checks the import that a new file is created for.
func checkNewIncoming(c *fsmpb.CreateNode) error {
	i := c.Incoming
	if i == nil {
		return nil
	}
	if c.Directory || len(i.Base) > 0 || i.Upto != 0 || i.Size != c.Size {
		return fmt.Errorf("%s: a file of %d bytes does not match an import of %d bytes based on %x: %w", c.Path, c.Size, i.Size, i.Base, ErrInvalid)
	}
	return checkIncoming(i)
}

// setIncoming begins the import of an increment, or notes how far an import has come.
func (tx *txn) setIncoming(c *fsmpb.SetIncoming) (*File, error) {
	n, err := tx.held(c.File, c.Epoch, c.Client)
	if err == nil {
		err = checkIncoming(c.Incoming)
	}
	switch {
	case err != nil:
		return nil, err
	case n.Incoming == nil:
		err = tx.beginIncoming(c, n)
	default:
		err = tx.advance(c, n)
	}
	if err != nil {
		return nil, err
	}
	tx.putNode(c.File, n)
	return tx.file(c.File, n), nil
}

func (tx *txn) beginIncoming(c *fsmpb.SetIncoming, n *fsmpb.Node) error {
	path := tx.pathOf(c.File)
	switch {
	case len(n.Mirror) > 0:
		return tx.checkUnmirrored(c.File, n, "imported into")
	case n.Flattening:
		return fmt.Errorf("%s: %w", path, ErrFlattening)
	case len(c.Incoming.Base) == 0 || c.Incoming.Upto != 0:
		return fmt.Errorf("%s: snapshot %s: %w", path, snapshotName(c.Incoming.Snapshot), ErrNotImporting)
	case !tx.equals(c.File, n, c.Incoming.Base):
		return fmt.Errorf("%s: snapshot %s: %w", path, snapshotName(c.Incoming.Base), ErrNoBase)
	case n.Small != 0 || n.Capacity > n.Size:
		return fmt.Errorf("the size of %s is controlled by a mount: %w", path, ErrInUse)
	case c.Incoming.Size < n.Size:
		return fmt.Errorf("%s has %d bytes and cannot shrink to %d bytes: %w", path, n.Size, c.Incoming.Size, ErrInvalid)
	case n.Target != "" && c.Incoming.Size != n.Size:
		return fmt.Errorf("%s is a LUN of target %s; grow the LUN to %d bytes first: %w", path, n.Target, c.Incoming.Size, ErrInUse)
	}
	if err := tx.charge(n.Parent, n.Size, c.Incoming.Size); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	n.Incoming, n.Size = proto.CloneOf(c.Incoming), c.Incoming.Size
	return nil
}

// equals reports whether a file can have the contents of a snapshot now. That is its newest
// snapshot, except for system snapshots, if the holder reports no change since. It is also its
// parent as long as no client has written to the file.
func (tx *txn) equals(file uint64, n *fsmpb.Node, origin []byte) bool {
	for _, s := range slices.Backward(seen(tx.snapshotsOf(file))) {
		if matches := bytes.Equal(Origin(s), origin); matches || !tx.isSystem(s) {
			return matches
		}
	}
	base := tx.parent(n)
	if base == nil || tx.original(base).Deleting || tx.fileCounts(file).Chunks > 0 || base.Size != n.Size {
		return false
	}
	return bytes.Equal(Origin(tx.original(base)), origin)
}

func isOptionalID(id []byte) bool { return len(id) == 0 || len(id) == SnapshotIDSize }

// advance notes how far an import has come; it never goes back.
func (tx *txn) advance(c *fsmpb.SetIncoming, n *fsmpb.Node) error {
	was := n.Incoming
	if !bytes.Equal(was.Snapshot, c.Incoming.Snapshot) || !bytes.Equal(was.Base, c.Incoming.Base) || was.Size != c.Incoming.Size || c.Incoming.Upto < was.Upto {
		return fmt.Errorf("%s: %d bytes of snapshot %s: %w", tx.pathOf(c.File), c.Incoming.Upto, snapshotName(c.Incoming.Snapshot), ErrImporting)
	}
	was.Upto = c.Incoming.Upto
	return nil
}

// Origin returns the ID that identifies a snapshot's contents, wherever they are imported.
func Origin(s interface {
	GetOrigin() []byte
	GetContents() []byte
	GetId() []byte
}) []byte {
	switch {
	case len(s.GetOrigin()) > 0:
		return s.GetOrigin()
	case len(s.GetContents()) > 0:
		return s.GetContents()
	}
	return s.GetId()
}

func (v *View) checkIncoming() (err error) {
	v.Files(func(id uint64, n *fsmpb.Node) bool {
		if i := n.Incoming; i != nil && (n.Directory || i.Size != n.Size || checkIncoming(i) != nil) {
			err = fmt.Errorf("file %d of %d bytes: import %v: %w", id, n.Size, i, ErrCorrupt)
		}
		return err == nil
	})
	return err
}
