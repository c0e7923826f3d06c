package views

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pstorage/meta/metapb"
)

// HostStatus is a host with all of its daemons.
type HostStatus struct {
	ID   string `json:"id"` // unique, also if several hosts have the same name
	Name string `json:"name"`
	// State is up, degraded, down, maintenance, removing, unknown, or client if it has no daemons.
	State           string       `json:"state"`
	Since           time.Time    `json:"since,omitzero"` // of the maintenance or the removal
	Location        string       `json:"location,omitempty"`
	Daemons         []HostDaemon `json:"daemons"`
	HighlyAvailable bool         `json:"highly_available"`
	Certificates    []string     `json:"certificates"` // IDs, as in list-nodes
	// RemovalStep is starting, services, attachments, replicas, metadata or membership.
	RemovalStep string `json:"removal_step,omitempty"`
	Waiting     string `json:"waiting,omitempty"` // what the removal waits for; for a single host, also its maintenance or resync
}

// HostDaemon is a daemon of a host.
type HostDaemon struct {
	Daemon  string `json:"daemon"`       // mdsd, csd, targetd, mount, ...
	ID      uint64 `json:"id,omitempty"` // of a server
	State   string `json:"state"`        // up, down, joining, standby, releasing, failing or unknown
	Leader  bool   `json:"leader,omitempty"`
	Address string `json:"address,omitempty"`
	Path    string `json:"path,omitempty"`
	Version string `json:"version,omitempty"`
}

// NewHostStatus converts a host to its view.
func NewHostStatus(h *metapb.HostInfo) HostStatus {
	view := HostStatus{ID: h.GetId(), Name: h.GetName(), State: strings.ToLower(h.GetMode().String()), Since: Time(h.GetSinceUnix()),
		Location: h.GetLocation(), Daemons: Map(h.GetDaemons(), newHostDaemon), HighlyAvailable: h.GetHighlyAvailable(),
		Certificates: Map(h.GetCertificates(), UUIDText), Waiting: h.GetWaiting()}
	switch h.GetMode() {
	case metapb.HostInfo_NORMAL:
		view.State = view.daemonState()
	case metapb.HostInfo_REMOVING:
		view.RemovalStep = strings.ToLower(h.GetStep().String())
	}
	return view
}

func newHostDaemon(d *metapb.HostDaemon) HostDaemon {
	return HostDaemon{d.GetKind(), d.GetNumber(), strings.ToLower(d.GetState().String()), d.GetLeader(), d.GetAddress(), d.GetPath(), d.GetVersion()}
}

func (h HostStatus) daemonState() string {
	switch down := len(h.Select("", "down")); {
	case len(h.Daemons) == 0:
		return "client"
	case down == len(h.Daemons):
		return "down"
	case down > 0 || len(h.Select("", "failing")) > 0:
		return "degraded"
	case len(h.Select("", "unknown")) > 0:
		return "unknown"
	}
	return "up"
}

// Select returns the daemons of a kind that are in one of the states. An empty kind, or no state,
// selects all.
func (h HostStatus) Select(kind string, states ...string) []HostDaemon {
	return slices.DeleteFunc(slices.Clone(h.Daemons), func(d HostDaemon) bool {
		return kind != "" && d.Daemon != kind || len(states) > 0 && !slices.Contains(states, d.State)
	})
}

// String names the daemon, as in "csd 1025".
func (d HostDaemon) String() string {
	if d.ID == 0 {
		return d.Daemon
	}
	return fmt.Sprint(d.Daemon, " ", d.ID)
}
