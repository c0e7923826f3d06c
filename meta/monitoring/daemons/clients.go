package daemons

import (
	"bytes"
	"slices"

	"pstorage/meta/metapb"
)

// maxEnded is the most clients that one daemon can report as ended.
const maxEnded = 16

// Ended reports whether a daemon has said that a client's process has ended, because it has taken
// that process's place. The host must match too, since a daemon's directory can be copied.
func (r *Registry) Ended(id []byte, incarnation uint64, host string) bool {
	covers := func(c *metapb.Client) bool {
		return c != nil && bytes.Equal(c.Id, id) && incarnation <= c.Incarnation && c.Host == host
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range r.known {
		if slices.ContainsFunc(a.ended, covers) {
			return true
		}
	}
	return covers(r.EndedHere)
}
