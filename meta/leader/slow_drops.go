package leader

import (
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// excludeSlow excludes the server that a holder reports as slow, and returns true, if a chunk can
// spare it. The holder's own count is not enough: its map is outdated after a lost reply, and it
// does not know which members are down, or were excluded by other holders.
func (g *dropGuard) excludeSlow(r *sessions.Registry, f *fsm.File, in *metapb.DropRequest, k fsm.ChunkKey, c *fsm.Chunk) bool {
	g.mu.Lock() // so that two holders cannot each count on the server that the other excludes
	defer g.mu.Unlock()
	peers := 0
	for _, s := range c.Insync {
		if s != in.Server && r.Sound(s, k) && !r.Held(s) {
			peers++
		}
	}
	if peers < max(int(f.Policy.Min), metapb.MinStragglerPeers) {
		return false
	}
	r.Straggles(in.Server, in.Client.Host)
	return true
}
