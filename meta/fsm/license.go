package fsm

import (
	"fmt"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/license"
)

// licenseKey is in the bucket "cluster". Part of the format.
var licenseKey = []byte("license")

// License returns the cluster's license, nil if it has none.
func (v *View) License() *license.License {
	text := v.cluster.Get(licenseKey)
	if len(text) == 0 {
		return nil
	}
	l, _ := license.Decode(string(text)) // one that this version cannot read limits nothing
	return l
}

// setLicense stores a license that the leader has checked against the one that it replaces.
func (tx *txn) setLicense(c *fsmpb.SetLicense) error {
	switch present := string(tx.cluster.Get(licenseKey)); {
	case present != c.Replaces && !c.Force:
		return fmt.Errorf("another license was loaded concurrently: %w", ErrConflict)
	case c.Text == "":
		tx.delete(tx.cluster, licenseKey)
	default:
		tx.put(tx.cluster, licenseKey, []byte(c.Text))
	}
	return nil
}
