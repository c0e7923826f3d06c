package view

import (
	"cmp"
	"maps"
	"slices"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

// Holding counts the replicas of a volume on one chunk server.
type Holding struct {
	Server          views.CS
	Host            string
	InSync, Syncing uint64
}

// Down reports whether the server's replicas are unavailable.
func (h *Holding) Down() bool {
	return !slices.Contains([]string{"active", "releasing", "failing"}, h.Server.Status)
}

// Readable returns the number of the server's replicas that can be read now.
func (h *Holding) Readable() uint64 {
	if h.Down() {
		return 0
	}
	return h.InSync
}

// Holdings counts the replicas of chunks by server, and returns the number of available replicas
// of the chunk that has the fewest. Servers that are down come first.
//
// A chunk does not record the servers that a writer has dropped from it. While any chunk has fewer
// members than wanted, all servers that are down are therefore listed, even without replicas.
func Holdings(chunks []*metapb.Chunk, servers []views.CS, wanted int) (holdings []*Holding, available int) {
	by, names := map[uint32]*Holding{}, views.HostNames(servers)
	for _, s := range servers {
		by[s.ID] = &Holding{Server: s, Host: names[s.Host]}
	}
	available, short := wanted, false
	for _, c := range chunks {
		available, short = min(available, countReplicas(c, by)), short || len(c.GetInsync()) < wanted
	}
	maps.DeleteFunc(by, func(_ uint32, h *Holding) bool {
		missing := short && h.Down() && h.Server.Present()
		return h.InSync+h.Syncing == 0 && !missing
	})
	return slices.SortedFunc(maps.Values(by), func(a, b *Holding) int {
		return cmp.Or(cmp.Compare(min(a.Readable(), 1), min(b.Readable(), 1)), cmp.Compare(b.InSync, a.InSync), cmp.Compare(a.Server.ID, b.Server.ID))
	}), available
}

// countReplicas adds a chunk's replicas to their servers, and returns how many are available.
func countReplicas(c *metapb.Chunk, by map[uint32]*Holding) (available int) {
	for i, id := range slices.Concat(c.GetInsync(), c.GetSyncing()) {
		h, inSync := by[id], i < len(c.GetInsync())
		if inSync && (h == nil || !h.Down()) {
			available++
		}
		switch {
		case h == nil: // it is newer than the list of servers
		case inSync:
			h.InSync++
		default:
			h.Syncing++
		}
	}
	return available
}
