package trash

import (
	"slices"
	"time"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/license"
)

const (
	// minFree is the space below which a server counts as full.
	minFree = 16 << 20
	// largestChunk is what one allocation or one step of background work can take.
	largestChunk = 256 << 20
	// However fast clients write, the trash leaves at most a tenth of the capacity free. minHeadroom
	// is for very small servers, and maxHeadroom lasts the fastest disk for several rounds.
	headroomShare = 10
	minHeadroom   = 32 << 20
	maxHeadroom   = 32 << 30
	// reportTime is how long freed space takes to appear in a heartbeat.
	reportTime = 2 * time.Second
	// A round waits for maxWait at most, since a merge can wait for an offline server. Once a server
	// is full, it waits for maxWaitWhenFull.
	maxWait         = 2 * time.Minute
	maxWaitWhenFull = 15 * time.Second
)

// shortage is how many bytes are missing for the headroom.
type shortage struct {
	servers map[uint32]uint64
	license uint64 // of chunks, each counted once
	full    bool   // writers may be waiting already
}

// headroomOf limits the space that the trash leaves free.
func headroomOf(capacity, wanted uint64) uint64 {
	return min(wanted, max(capacity/headroomShare, minHeadroom), maxHeadroom)
}

// shortageOf expects as much growth again as there was lately.
func shortageOf(v *fsm.View, fleet balance.Fleet, growth usage) shortage {
	s := shortage{servers: map[uint32]uint64{}}
	for id, server := range fleet {
		wanted, setAside := minFree+growth.servers[id], server.Reserved
		if server.Wanted { // deleted volumes must not keep background work paused
			wanted, setAside = wanted+largestChunk+server.Pending, setAside+server.Headroom
		}
		headroom := setAside + headroomOf(server.Free+server.Used, wanted)
		if server.Active && !server.Leaving && server.Free < headroom {
			s.servers[id], s.full = headroom-server.Free, s.full || server.Room(balance.Client) == 0
		}
	}
	if l := v.License(); l != nil && l.Capacity > 0 {
		allowed := l.Capacity*license.GB - headroomOf(l.Capacity*license.GB, largestChunk+growth.license)
		s.license = v.ChunkBytes() - min(v.ChunkBytes(), allowed)
	}
	return s
}

func (s *shortage) covered() bool { return len(s.servers) == 0 && s.license == 0 }

// deduct subtracts the most that the chunks of a file can hold, and reports whether that helped.
func (s *shortage) deduct(v *fsm.View, file uint64) (helped bool) {
	chunkSize := v.Node(file).GetChunkSize()
	for server, missing := range s.servers {
		v.FileReplicas(server, file, func(b *fsm.Block) bool {
			missing, helped = missing-min(missing, uint64(b.Count())*chunkSize), true
			return missing > 0
		})
		if s.servers[server] = missing; missing == 0 {
			delete(s.servers, server)
		}
	}
	licensed := min(s.license, v.CountsOf(file).Chunks*chunkSize)
	s.license -= licensed
	return helped || licensed > 0
}

// round is the last attempt to free space. Times are those of the request clock.
type round struct {
	began time.Duration
	busy  time.Duration // when space was last seen being freed
	files []uint64      // that may lose data through it
}

// next returns the entries to purge for space, and begins a round with them. It returns none while
// space is being freed, for whatever reason.
func (r *round) next(v *fsm.View, s shortage, now time.Duration) (ids []uint64) {
	if s.covered() {
		r.began = now // a later shortage gets the full wait
		return nil
	}
	if r.isFreeing(v, s) {
		r.busy = now
	}
	limit := maxWait
	if s.full {
		limit = maxWaitWhenFull
	}
	if now-r.busy < reportTime && now-r.began < limit {
		return nil
	}
	var entries []entry
	v.EachTrashed(0, func(file uint64, n *fsmpb.Node) bool {
		if n.Small == 0 {
			entries = append(entries, entry{file, n})
		}
		return true
	})
	var files []uint64
	ids = newEvictionOrder(v, entries, true).takeWhile(func() bool { return !s.covered() }, func(e entry) (helps bool) {
		if !v.IsPurgeable(e.file, e.node) {
			return false
		}
		freed := v.FilesFreedWith(e.file)
		for _, f := range freed {
			helps = s.deduct(v, f) || helps
		}
		if helps {
			files = append(files, freed...)
		}
		return helps
	})
	r.began, r.busy, r.files = now, now, files // also spares a cluster that stays full a search each time
	return ids
}

// isFreeing reports whether a server that is low on space has data that is about to be removed.
func (r *round) isFreeing(v *fsm.View, s shortage) (freeing bool) {
	for server := range s.servers {
		v.Garbage(server, func(*fsm.Block) bool { freeing = true; return false })
	}
	return freeing || slices.ContainsFunc(r.files, v.IsShrinking)
}
