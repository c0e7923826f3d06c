package fsm

import "pstorage/meta/fsm/fsmpb"

// A file's data epoch is the epoch of the grant with which its last writer began. While it stays
// the same, no other client can have changed the file. So a client that has lost its lease can tell
// whether its programs may go on (R18).

// beginDataEpoch is called by a grant that gives the file the next epoch.
func (tx *txn) beginDataEpoch(n *fsmpb.Node, c *fsmpb.Grant, next uint64) {
	if tx.level() < dataEpochLevel {
		return
	}
	if next > n.Epoch+1 { // R18recovered: the grants in between may have been lost with metadata servers
		n.DataEpoch, n.PriorDataEpoch = 0, 0
	}
	if !c.ReadOnly && (c.Resumes == 0 || c.Resumes != n.DataEpoch) { // R18grant
		n.DataEpoch, n.PriorDataEpoch = next, n.DataEpoch
	}
}

// undoDataEpoch is called when a holder that has changed nothing closes the file. One that has
// resumed may have written under its earlier lease (R18own).
func undoDataEpoch(n *fsmpb.Node) {
	if n.DataEpoch == n.Epoch {
		n.DataEpoch, n.PriorDataEpoch = n.PriorDataEpoch, 0
	}
}
