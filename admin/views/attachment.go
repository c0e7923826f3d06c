package views

import (
	"strings"
	"time"

	"pstorage/meta/metapb"
)

// Attachment is the record of one host at a volume.
type Attachment struct {
	Volume   string `json:"volume"`
	Host     string `json:"host"`
	HostID   string `json:"host_id"`
	Local    bool   `json:"local"` // it is the caller's host
	ReadOnly bool   `json:"read_only"`
	// State is attached, detaching or detached. The host is barred in the last two, but only in the
	// last is it certain that none of its writes can take effect.
	State string `json:"state"`
	// Use is holder or forwarding while the host has the volume open, and otherwise idle.
	Use       string    `json:"use"`
	ChangedAt time.Time `json:"changed_at"`
	// Generation increases with each detachment of the host, until its record is deleted.
	Generation uint64 `json:"-"`
}

// NewAttachment converts a record.
func NewAttachment(in *metapb.VolumeAttachment) Attachment {
	a := in.GetAttachment()
	out := Attachment{Volume: strings.TrimPrefix(in.GetPath(), "/"), Host: a.GetHost().GetShown(), HostID: a.GetHost().GetId(), ReadOnly: a.GetReadOnly(),
		State: strings.ToLower(a.GetState().String()), Use: "idle", ChangedAt: time.Unix(a.GetChangedUnix(), 0).UTC(), Generation: a.GetFenced()}
	switch {
	case in.GetHolder():
		out.Use = "holder"
	case in.GetForwarding():
		out.Use = "forwarding"
	}
	return out
}

// Mode returns read-only or read-write, or a dash if the host is not attached.
func (a Attachment) Mode() string {
	switch {
	case a.State != "attached":
		return "-"
	case a.ReadOnly:
		return "read-only"
	}
	return "read-write"
}
