package views

import (
	"fmt"

	"pstorage/admin/size"
	"pstorage/meta/license"
	"pstorage/meta/metapb"
)

// License is a license with its state.
type License struct {
	license.Terms
	Fingerprint string         `json:"provider_fingerprint"`
	Status      license.Status `json:"status"`
	Reason      string         `json:"reason,omitempty"`
	Data        uint64         `json:"data"` // bytes that count against the capacity

	// These repeat terms in the names and units that all views share. Zero means no limit.
	CapacityBytes    uint64 `json:"capacity_bytes"`
	ReplicasMax      uint32 `json:"replicas_max"`
	SnapshotsAllowed bool   `json:"snapshots_allowed"`
}

// NewLicense converts the cluster's license to its view; nil if it has none.
func NewLicense(m *metapb.License) *License {
	l, err := license.Decode(m.GetText())
	if err != nil {
		return nil
	}
	return &License{l.Terms, l.Fingerprint(), license.Status(m.Status), m.Reason, m.Data, l.Capacity * license.GB, l.Replicas, l.Snapshots}
}

// Line is what stat says of the license.
func (l *License) Line() string {
	line := fmt.Sprintf("License: %s is %s", l.KeyNumber, l.Status)
	if l.Capacity > 0 {
		line += fmt.Sprintf(", %s capacity, %s used", size.Format(l.Capacity*license.GB), size.Format(l.Data))
	}
	return line
}
