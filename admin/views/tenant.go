package views

import "pstorage/meta/metapb"

// SnapshotSpace is the only resource of a TenantLimit that is measured in bytes.
const SnapshotSpace = "snapshot_space"

// TenantLimit bounds a resource for the API tokens that are confined to a directory.
type TenantLimit struct {
	Resource string  `json:"resource"`         // snapshot_space (bytes), snapshots, volumes, exports or tasks
	Limit    *uint64 `json:"limit,omitempty"`  // nil: there is none
	Used     *uint64 `json:"used,omitempty"`   // nil: no token is confined to the directory
	Source   string  `json:"source,omitempty"` // the directory that sets it; empty: it is the default
}

// NewTenantLimit converts a limit to its view.
func NewTenantLimit(l *metapb.TenantLimit) TenantLimit {
	view := TenantLimit{Resource: l.Resource, Used: l.Used, Source: l.Source}
	if l.Limit != metapb.NoLimit {
		view.Limit = &l.Limit
	}
	return view
}
