package fsm

import (
	"bytes"
	"fmt"
	"math"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/rules"
)

// RecoveryClient begins the IDs of recovery's clients. Part of the format.
const RecoveryClient = "recovery"

// grant gives a client the lease on a file, with the next epoch, and ends every rebuild of the file
// (R7lease). The leader has checked that no other client has a live lease; epoch names the grant
// that this was checked for.
func (tx *txn) grant(c *fsmpb.Grant) (*Granted, error) {
	n, err := tx.fileNode(c.File)
	switch {
	case err != nil:
		return nil, err
	case len(c.Holder.GetId()) != ClientIDSize:
		return nil, fmt.Errorf("client %x: %w", c.Holder.GetId(), ErrInvalid)
	case n.Trash != nil && !bytes.HasPrefix(c.Holder.Id, []byte(RecoveryClient)):
		return nil, fmt.Errorf("%s: %w", tx.pathOf(c.File), ErrNotFound)
	case n.Link != "":
		return nil, fmt.Errorf("%s is a symbolic link: %w", tx.pathOf(c.File), ErrInvalid)
	case n.ReplacedBy != 0 && len(c.Incoming) > 0 && len(tx.node(n.ReplacedBy).GetMirror()) > 0:
		return nil, fmt.Errorf("file %d was rolled back by its mirror: %w", c.File, ErrRevision)
	case n.ReplacedBy != 0 && !n.Copying:
		return nil, fmt.Errorf("file %d was replaced: %w", c.File, ErrConflict)
	case n.Epoch != c.Epoch:
		return nil, fmt.Errorf("file %d: epoch %d, expected %d: %w", c.File, n.Epoch, c.Epoch, ErrConflict)
	case n.Attachments.GetRevision() != c.Attachments: // the host may have been detached since the leader admitted it
		return nil, fmt.Errorf("file %d: attachments: %w", c.File, ErrConflict)
	}
	if err := tx.mayOpen(c.File, n, c.Incoming); err != nil {
		return nil, err
	}
	next := max(n.Epoch+1, number(tx.cluster.Get(epochKey)))
	tx.beginDataEpoch(n, c, next)
	wasClean := n.Clean && next == n.Epoch+1 // recovered metadata may have missed holders
	if !c.KeepsPromise || !(LostWrites{tx}).Promised(n) {
		n.Promise = 0
	}
	n.Epoch, n.Holder, n.Clean = next, c.Holder, false
	if !c.Initiators {
		tx.forgetInitiators(c.File, n)
	}
	tx.putNode(c.File, n)
	tx.giveUpPending(c.File)
	var ended []Outcome
	if !tx.left.Has(rules.R7lease) {
		ended = tx.endRebuilds(c.File, n)
	}
	return &Granted{File: tx.file(c.File, n), Ended: ended, WasClean: wasClean}, nil
}

// endRebuilds takes the targets of all rebuilds out of the file's chunks.
func (tx *txn) endRebuilds(file uint64, n *fsmpb.Node) (ended []Outcome) {
	p := tx.policy(file, n)
	for insync := range MaxReplicas + 1 {
		for _, key := range keysWith(tx.watch, append([]byte{byte(insync)}, nodeKey(file)...)) {
			k := chunkKeyOf(key[1:])
			var old Chunk
			if !tx.chunk(k, &old) || len(old.Syncing) == 0 {
				continue
			}
			next := old.clone()
			for _, s := range old.Syncing {
				next.leave(s, false)
			}
			next.Version++
			tx.putChunk(k, &old, &next, p)
			ended = append(ended, Outcome{Key: k, Before: old, Chunk: next})
		}
	}
	return ended
}

// fileNode returns a file's node.
func (tx *txn) fileNode(id uint64) (*fsmpb.Node, error) {
	n := tx.node(id)
	if n == nil || n.Directory {
		return nil, fmt.Errorf("file %d: %w", id, ErrNotFound)
	}
	return n, nil
}

// namedNode returns the node of a file that has a name.
func (tx *txn) namedNode(id uint64) (*fsmpb.Node, error) {
	n, err := tx.fileNode(id)
	if err == nil && !isLinked(n) {
		err = fmt.Errorf("file %d: %w", id, ErrNotFound)
	}
	return n, err
}

// held returns the file's node if the client holds the lease with the epoch.
func (tx *txn) held(file, epoch uint64, client []byte) (*fsmpb.Node, error) {
	n, err := tx.fileNode(file)
	if err != nil {
		return nil, err
	}
	if n.Holder == nil || n.Epoch != epoch || !bytes.Equal(n.Holder.Id, client) {
		return nil, fmt.Errorf("file %d, epoch %d: %w", file, epoch, ErrNotHolder)
	}
	return n, nil
}

// reconciled notes that the holder has fenced and reconciled the file (R5), so that rebuilds may
// begin. The holder repeats it later, when it has reported losses to its users (R9loss).
func (tx *txn) reconciled(c *fsmpb.Reconciled) (*File, error) {
	n, err := tx.held(c.File, c.Epoch, c.Client)
	if err != nil {
		return nil, err
	}
	n.ReconciledEpoch = c.Epoch
	if c.Heard > 0 {
		n.Unheard = min(n.Unheard, n.Losses-min(n.Losses, c.Heard))
	}
	tx.putNode(c.File, n)
	return tx.file(c.File, n), nil
}

// closeFile gives a lease back. Only a holder that has reconciled can leave a file clean: any other
// does not know what earlier holders left in flight.
func (tx *txn) closeFile(c *fsmpb.CloseFile) (*File, error) {
	n, err := tx.held(c.File, c.Epoch, c.Client)
	if err != nil {
		return nil, err
	}
	n.Holder, n.Clean = nil, c.Clean && n.ReconciledEpoch == n.Epoch
	if c.Unchanged {
		undoDataEpoch(n)
	}
	tx.putNode(c.File, n)
	if n.Clean {
		tx.show(c.File, n, math.MaxUint32)
	}
	tx.giveUpPending(c.File)
	closed := tx.file(c.File, n)
	tx.closeRemoved(c.File, n)
	return closed, nil
}
