package views

import (
	"bytes"
	"cmp"
	"strings"
	"time"

	"github.com/google/uuid"

	"pstorage/backup/stream"
	"pstorage/meta/metapb"
)

// ExportFile describes a file that export has written.
type ExportFile struct {
	Name      string    `json:"name"`
	Snapshot  string    `json:"snapshot_uuid"`
	Base      string    `json:"base_uuid"` // zeros: it is a full export
	Created   int64     `json:"created_unix"`
	CreatedAt time.Time `json:"created,omitzero"`
	Size      int64     `json:"size"`           // size of the volume
	From      int64     `json:"from,omitempty"` // earlier data is not in the file
	Data      int64     `json:"data"`           // bytes
	Zeros     int64     `json:"zeros"`
	Complete  bool      `json:"complete"`

	// Contents and BaseContents identify the data of snapshots whose UUIDs were chosen.
	Contents     string `json:"contents_uuid,omitempty"`
	BaseContents string `json:"base_contents_uuid,omitempty"`
}

// NewExportFile makes the view from the header of a stream.
func NewExportFile(h *stream.Header) ExportFile {
	return ExportFile{Name: h.Name, Snapshot: UUIDText(h.Snapshot[:]), Base: UUIDText(h.Base[:]),
		Created: h.Created, CreatedAt: Time(h.Created), Size: h.Size, From: h.From,
		Contents: optionalUUID(h.Contents[:]), BaseContents: optionalUUID(h.BaseContents[:])}
}

// optionalUUID is UUIDText, but empty instead of zeros.
func optionalUUID(id []byte) string {
	if u, _ := uuid.FromBytes(id); u != uuid.Nil {
		return u.String()
	}
	return ""
}

// Add counts a record.
func (e *ExportFile) Add(r stream.Record) {
	if r.Kind == stream.Data {
		e.Data += r.Length
	} else {
		e.Zeros += r.Length
	}
}

// Snapshot is the view of a snapshot of a volume.
type Snapshot struct {
	UUID        string    `json:"uuid"`
	Volume      string    `json:"volume"`
	Name        string    `json:"name,omitempty"`
	Description string    `json:"description,omitempty"`
	Parent      string    `json:"parent_uuid"` // the previous snapshot; zeros: none
	Created     int64     `json:"created_unix"`
	CreatedAt   time.Time `json:"created,omitzero"`
	Size        uint64    `json:"size"` // size of the volume at that time
	Protected   bool      `json:"protected"`
	Current     bool      `json:"current"`                 // the volume's current state started from it
	Origin      string    `json:"origin_uuid,omitempty"`   // the exported snapshot that was imported as this one
	Contents    string    `json:"contents_uuid,omitempty"` // identifies its data, if its UUID or its origin's was chosen
	Target      string    `json:"target,omitempty"`
	LUN         *uint32   `json:"lun,omitempty"`
	Labels      Labels    `json:"labels,omitempty"`
	Revision    uint64    `json:"-"` // for admin.Condition
	Kept        bool      `json:"-"` // it has outlived its volume, whose name then ends with " (deleted)"

	Clones []string `json:"clones,omitempty"` // volumes that still read from it
}

// NewSnapshot converts a snapshot to its view.
func NewSnapshot(s *metapb.Snapshot) Snapshot {
	view := Snapshot{
		UUID: UUIDText(s.GetId()), Volume: strings.TrimPrefix(s.GetPath(), "/"), Name: s.GetName(), Description: s.GetDescription(),
		Parent: UUIDText(s.GetParent()), Created: s.GetCreatedUnix(), CreatedAt: Time(s.GetCreatedUnix()),
		Size: s.GetSize(), Protected: s.GetProtected(), Current: s.GetCurrent(), Labels: s.GetLabels(), Revision: s.GetRevision(),
		Kept: s.GetVolumeDeleted(),
	}
	for _, path := range s.GetClones() {
		view.Clones = append(view.Clones, strings.TrimPrefix(path, "/"))
	}
	view.Origin, view.Contents = optionalUUID(OriginOf(s)), optionalUUID(s.GetContents())
	if len(s.GetOriginUuid()) > 0 {
		view.Contents = UUIDText(s.GetOrigin())
	}
	return view
}

// OriginOf returns the UUID of the exported snapshot that was imported as s; nil: there is none.
func OriginOf(s *metapb.Snapshot) []byte {
	switch {
	case len(s.GetOriginUuid()) > 0:
		return s.GetOriginUuid()
	case bytes.Equal(s.GetOrigin(), s.GetContents()): // old clients get the latter in both
		return nil
	}
	return s.GetOrigin()
}

// NewSnapshots converts snapshots to their views.
func NewSnapshots(list []*metapb.Snapshot) []Snapshot { return Map(list, NewSnapshot) }

// UUIDText formats a UUID. Without an id it returns zeros.
func UUIDText(id []byte) string {
	u, _ := uuid.FromBytes(id)
	return u.String()
}

// At returns the snapshot's name on the command line, with its UUID if it has no name.
func (s Snapshot) At() string { return s.Volume + "@" + cmp.Or(s.Name, s.UUID) }

// Usage is how much data a snapshot holds.
type Usage struct {
	Snapshot
	Data    int64  `json:"data"`              // bytes of its contents, without zeros
	Written *int64 `json:"written,omitempty"` // the part that was written since the previous snapshot; unknown if that one belongs to another state of the volume
	Space   *int64 `json:"space,omitempty"`   // space of that part on all replicas
}

// Count sets how much was written, with a number of replicas.
func (u *Usage) Count(written, replicas int64) {
	u.Written, u.Space = &written, new(written*replicas)
}
