package views

import (
	"cmp"
	"strings"
	"time"

	"pstorage/meta/metapb"
	"pstorage/target/nbd"
)

// OfferedExport is an export of an NBD server.
type OfferedExport struct {
	Name      string `json:"name"`
	Size      int64  `json:"size"`
	ReadOnly  bool   `json:"read_only"`
	MultiConn bool   `json:"multi_conn"` // a client may use several connections
}

// OfferedExports converts a server's exports to their views.
func OfferedExports(all []nbd.Export) []OfferedExport {
	return Map(all, func(e nbd.Export) OfferedExport { return OfferedExport{e.Name, e.Size, e.ReadOnly(), e.MultiConn()} })
}

// NBDExport is a registered export.
type NBDExport struct {
	Name      string    `json:"name"`
	Volume    string    `json:"volume"`
	Snapshot  string    `json:"snapshot,omitempty"`
	ReadOnly  bool      `json:"read_only"`
	Hosts     []string  `json:"hosts"`             // none: all
	Clients   []string  `json:"clients"`           // none: all
	Address   string    `json:"address,omitempty"` // of its own, which moves with it
	Created   int64     `json:"created_unix"`
	CreatedAt time.Time `json:"created,omitzero"`
	Revision  uint64    `json:"-"` // for admin.Condition

	// SnapshotUUID is set if Snapshot is a name, but no later snapshot of that name is served.
	SnapshotUUID string `json:"snapshot_uuid,omitempty"`
}

// NewNBDExport converts an export to its view.
func NewNBDExport(e *metapb.Export) NBDExport {
	var pinned string
	if e.GetSnapshotName() != "" {
		pinned = e.GetSnapshot()
	}
	return NBDExport{e.GetName(), strings.TrimPrefix(e.GetPath(), "/"), cmp.Or(e.GetSnapshotName(), e.GetSnapshot()), e.GetReadOnly(),
		append([]string{}, e.GetHosts()...), append([]string{}, e.GetClients()...), e.GetAddress(), e.GetCreatedUnix(), Time(e.GetCreatedUnix()),
		e.GetRevision(), pinned}
}

// NewNBDExports converts exports to their views.
func NewNBDExports(list []*metapb.Export) []NBDExport { return Map(list, NewNBDExport) }

// Source is Of with the snapshot's UUID, if the export serves only that snapshot.
func (c NBDExport) Source() string {
	c.Snapshot = cmp.Or(c.SnapshotUUID, c.Snapshot)
	return c.Of()
}

// Of returns the volume or the snapshot that is exported.
func (c NBDExport) Of() string {
	if c.Snapshot != "" {
		return c.Volume + "@" + c.Snapshot
	}
	return c.Volume
}
