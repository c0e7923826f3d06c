package stream

import (
	"cmp"
	"strings"

	"github.com/google/uuid"
)

// The header's ID fields hold what identifies contents, because readers of every version compare
// them. UUIDs that differ from those precede the name, where earlier readers accept them.

// ContentsID returns the ID that an import records for the snapshot. Unlike a UUID that a user has
// chosen, it never stands for other data.
func (h *Header) ContentsID() ID { return cmp.Or(h.Contents, h.Snapshot) }

// BaseContentsID is ContentsID for the base.
func (h *Header) BaseContentsID() ID { return cmp.Or(h.BaseContents, h.Base) }

// label returns the header's name field. A name that does not fit beside the UUIDs loses its start,
// because an import uses its end.
func (h *Header) label() string {
	if h.ContentsID() == h.Snapshot && h.BaseContentsID() == h.Base {
		return h.Name
	}
	prefix := "/" + uuid.UUID(h.Snapshot).String() + "/" + uuid.UUID(h.Base).String() + "/"
	return prefix + h.Name[max(0, len(prefix)+len(h.Name)-MaxName):]
}

// withUUIDs reverses label for a header that has the stored fields. Anything that label cannot have
// written is a plain name.
func (h Header) withUUIDs() Header {
	parts := strings.SplitN(h.Name, "/", 4)
	if len(parts) < 4 {
		return h
	}
	snapshot, _ := uuid.Parse(parts[1]) // the comparison below notices an error
	base, _ := uuid.Parse(parts[2])
	out := h
	out.Snapshot, out.Base, out.Name = ID(snapshot), ID(base), parts[3]
	if out.Snapshot != h.Snapshot {
		out.Contents = h.Snapshot
	}
	if out.Base != h.Base {
		out.BaseContents = h.Base
	}
	if out.label() != h.Name || out.check() != nil || out.Full() != h.Full() {
		return h
	}
	return out
}
