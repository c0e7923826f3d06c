package views

import (
	"strings"

	"pstorage/meta/scrubpb"
)

// OutdatedVolume is a volume with chunks of which only outdated replicas are left.
type OutdatedVolume struct {
	Volume            string   `json:"volume"`
	Files             []uint64 `json:"files"`            // the numbers under which chunk servers store its data
	Chunks            uint64   `json:"chunks"`           // that can be recovered now
	Restoring         uint64   `json:"restoring_chunks"` // that are being recovered
	Blocked           uint64   `json:"blocked_chunks"`   // that cannot be recovered now
	Obstacle          string   `json:"obstacle,omitempty"`
	Servers           []uint32 `json:"chunk_servers"`                // that have the outdated replicas
	Newer             []uint32 `json:"newer_servers,omitempty"`      // that are down, and have newer data
	CompleteSnapshots []string `json:"complete_snapshots,omitempty"` // of which the replicas have every write
	OutdatedSnapshots []string `json:"outdated_snapshots,omitempty"`
}

// NewOutdatedVolumes converts the leader's list.
func NewOutdatedVolumes(list *scrubpb.OutdatedVolumes) []OutdatedVolume {
	all := []OutdatedVolume{}
	for _, v := range list.GetVolumes() {
		all = append(all, OutdatedVolume{Volume: strings.TrimPrefix(v.Path, "/"), Files: v.Files, Chunks: v.Chunks, Restoring: v.Restoring,
			Blocked: v.Blocked, Obstacle: v.Obstacle, Servers: v.Servers, Newer: v.Members, CompleteSnapshots: v.Complete, OutdatedSnapshots: v.Outdated})
	}
	return all
}
