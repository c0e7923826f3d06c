package views

import (
	"slices"
	"strings"
	"time"

	"pstorage/meta/mirrorpb"
)

// The roles of a site in a mirror.
const (
	MirrorPrimary   = "primary"
	MirrorDemoted   = "demoted"
	MirrorSecondary = "secondary"
)

// Mirror is a group of volumes that is replicated between this cluster and a peer.
type Mirror struct {
	Name string `json:"name"`
	Peer string `json:"peer"`
	Role string `json:"role"` // of this site
	// State is initializing, ok, syncing, lagging, failed, demoted, promoting, two-primaries or
	// split-brain.
	State   string   `json:"state"`
	Volumes []string `json:"volumes"`
	// Followed has the directories, with a final slash, and the files that are mirrored by path.
	Followed       []string `json:"followed,omitempty"`
	Interval       int64    `json:"interval_seconds"`
	BandwidthLimit uint64   `json:"bandwidth_limit"` // bytes per second; 0: none

	// These describe the newest snapshot that both sites have, and are empty until there is one.
	Lag          *int64    `json:"lag_seconds"`
	Snapshot     string    `json:"snapshot,omitempty"`
	LastSync     int64     `json:"last_sync_unix,omitempty"` // when it was taken
	LastSyncTime time.Time `json:"last_sync,omitzero"`

	SentBytes     uint64 `json:"sent_bytes"` // compressed, since the mirror was created
	ReceivedBytes uint64 `json:"received_bytes"`
	Done          int64  `json:"done,omitempty"` // position of the current transfer in the volumes
	Total         int64  `json:"total,omitempty"`
	Host          string `json:"host,omitempty"` // that is sending
	Error         string `json:"error,omitempty"`
	// Warnings describe the exports, LUNs and UUIDs that this site could not take over, and the
	// named volumes that were deleted.
	Warnings []string `json:"warnings,omitempty"`
}

// NewMirror converts a mirror to its view.
func NewMirror(s *mirrorpb.Status) Mirror {
	m := s.GetMirror()
	if m == nil {
		return Mirror{}
	}
	v := Mirror{Name: m.Name, Peer: m.Peer, Role: strings.ToLower(m.Role.String()), State: s.State,
		Volumes:  volumeNames(s.Volumes),
		Interval: m.Settings.GetInterval(), BandwidthLimit: m.Settings.GetBandwidth(), SentBytes: m.Sent.GetTotal(), ReceivedBytes: m.Received.GetTotal(),
		Done: s.Done, Total: s.Total, Host: s.Host, Error: Printable(m.Error)}
	for _, followed := range m.Followed {
		v.Followed = append(v.Followed, strings.TrimPrefix(followed, "/"))
	}
	for _, warning := range slices.Concat(m.Warnings, s.Notices) {
		v.Warnings = append(v.Warnings, Printable(warning))
	}
	if m.Base != nil {
		v.Lag, v.Snapshot, v.LastSync, v.LastSyncTime = new(m.Lag(s.Now)), mirrorpb.SnapshotName(m.Base.Id), m.Base.Taken, Time(m.Base.Taken)
	}
	for i, p := range m.Incoming.GetVolumes() {
		v.Done, v.Total = v.Done+int64(p.Offset), v.Total+int64(m.Incoming.Point.Sizes[i])
	}
	return v
}

// volumeNames lists a name once, even while a transfer replaces its volume with another one.
func volumeNames(volumes []*mirrorpb.Status_Volume) []string {
	names, listed := []string{}, map[string]bool{}
	for _, v := range volumes {
		if !listed[v.Path] {
			names, listed[v.Path] = append(names, strings.TrimPrefix(v.Path, "/")), true
		}
	}
	return names
}

// MirrorPeer is a cluster that is paired with this one, or invited.
type MirrorPeer struct {
	Name      string   `json:"name"`
	State     string   `json:"state"`     // invited, expired, joining or paired
	Addresses []string `json:"addresses"` // of the peer
	Listen    []string `json:"listen"`
	Directory string   `json:"directory,omitempty"`
	ID        []byte   `json:"-"` // of the pairing
}

// NewMirrorPeer converts a peer to its view.
func NewMirrorPeer(p *mirrorpb.Peer, now int64) MirrorPeer {
	v := MirrorPeer{Name: p.Name, State: "joining", Addresses: append([]string{}, p.Addresses...), Listen: p.Listen,
		Directory: strings.TrimPrefix(p.Directory, "/"), ID: p.Id}
	switch {
	case p.Paired:
		v.State = "paired"
	case p.Invites(now):
		v.State = "invited"
	case len(p.SecretHash) > 0:
		v.State = "expired"
	}
	return v
}
