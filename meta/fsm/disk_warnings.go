package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

const (
	// maxDiskWarnings is how many acknowledgments are kept. Nothing says when a disk is gone for good,
	// so the oldest one makes way.
	maxDiskWarnings     = 4096
	maxDiskWarningBytes = 16 << 10
	// diskWarningPrefix begins keys in the bucket "cluster". Part of the format.
	diskWarningPrefix = "disk-warning/"
)

// diskWarningTable has the S.M.A.R.T. findings that administrators have acknowledged.
type diskWarningTable struct{ tx *txn }

func diskWarningKey(disk string) []byte {
	return fmt.Appendf(nil, "%s%x", diskWarningPrefix, sha256.Sum256([]byte(disk)))
}

// AcknowledgedWarning returns what was acknowledged of a disk, or nil.
func AcknowledgedWarning(v *View, disk string) *fsmpb.DiskWarning {
	return diskWarningTable{v.txn}.get(diskWarningKey(disk))
}

func (table diskWarningTable) get(key []byte) *fsmpb.DiskWarning {
	w := &fsmpb.DiskWarning{}
	if !table.tx.getMessage(table.tx.cluster, key, w) {
		return nil
	}
	return w
}

// set replaces the acknowledgment of a disk, or deletes it if there are no findings.
func (table diskWarningTable) set(c *fsmpb.DiskWarning) error {
	if c.Disk == "" || proto.Size(c) > maxDiskWarningBytes {
		return fmt.Errorf("disk warning: %w", ErrInvalid)
	}
	key := diskWarningKey(c.Disk)
	old := table.get(key)
	switch {
	case c.Improved && (old == nil || old.Checked >= c.Checked): // an administrator was faster
	case len(c.Findings) == 0:
		table.tx.delete(table.tx.cluster, key)
	default:
		if old == nil {
			table.evict()
		}
		table.tx.putMessage(table.tx.cluster, key, c)
	}
	return nil
}

func (table diskWarningTable) evict() {
	keys := keysWith(table.tx.cluster, []byte(diskWarningPrefix))
	if len(keys) >= maxDiskWarnings {
		byAge := func(a, b []byte) int { return cmp.Compare(table.get(a).GetChecked(), table.get(b).GetChecked()) }
		table.tx.delete(table.tx.cluster, slices.MinFunc(keys, byAge))
	}
}
