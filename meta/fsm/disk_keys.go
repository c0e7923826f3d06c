package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

const (
	// maxDiskKeys is how many generations are remembered.
	maxDiskKeys = 64
	// DiskKeyIDSize is the length of a key's ID, in hexadecimal digits.
	DiskKeyIDSize = 64
)

// diskKeysKey is in the bucket "cluster". Part of the format.
var diskKeysKey = []byte("disk-keys")

// diskKeyList says which key each generation of the disk key is. It holds no secret.
type diskKeyList struct{ tx *txn }

// DiskKeys returns the recorded generations of the disk key, the newest first.
func DiskKeys(v *View) []*fsmpb.DiskKey { return diskKeyList{v.txn}.get() }

func (list diskKeyList) get() []*fsmpb.DiskKey {
	all := &fsmpb.DiskKeys{}
	list.tx.getMessage(list.tx.cluster, diskKeysKey, all)
	return all.Keys
}

// record lets the first key of a generation win. Repeating it changes nothing.
func (list diskKeyList) record(c *fsmpb.DiskKey) error {
	if c.Generation == 0 || len(c.Id) != DiskKeyIDSize || len(c.Host) > MaxHost {
		return fmt.Errorf("disk key: %w", ErrInvalid)
	}
	all := list.get()
	i, found := slices.BinarySearchFunc(all, c, func(a, b *fsmpb.DiskKey) int { return cmp.Compare(b.Generation, a.Generation) })
	switch {
	case !found:
		all = slices.Insert(all, i, c)
		list.tx.putMessage(list.tx.cluster, diskKeysKey, &fsmpb.DiskKeys{Keys: all[:min(len(all), maxDiskKeys)]})
	case all[i].Id != c.Id:
		return fmt.Errorf("generation %d of the disk key, from host %s: %w", c.Generation, all[i].Host, ErrExists)
	}
	return nil
}
