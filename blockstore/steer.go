package blockstore

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/cs/chunk"
)

const (
	// A server is slow if its latency exceeds slowFactor times that of the chunk's fastest server by
	// more than a margin. The margins cover scheduling delays, and the difference between a local and
	// a remote server.
	slowFactor      = 4
	slowReadMargin  = int64(2 * time.Millisecond)
	slowWriteMargin = int64(20 * time.Millisecond)
	// writeMemory is how long slow writes count against a server after its last write.
	writeMemory = int64(time.Second)
	// A server is overloaded for a read if it has more bytes in flight than the least loaded one, by
	// both loadSlack and loadReads times the length of the read. A sequential reader thus stays with
	// one server and its readahead, while small reads avoid the queue that it causes.
	loadSlack = 1 << 20
	loadReads = 32
)

// The parts of a replica's rank, from the least to the most significant. The low 32 bits are its
// affinity.
const (
	rankUnloaded = 1 << (32 + iota)
	rankLocal
	rankWritesFast
	rankReadsFast
)

// steering is what the client knows of a chunk server when it chooses a replica to read from.
type steering struct {
	local         atomic.Bool // the server is on the client's host
	reads, writes gauge
	probes        probeSchedule
}

// route is the outcome of steering a read.
type route struct {
	to    *volumeServer // nil: no replica can be reached
	probe *volumeServer // a server whose latency must be measured again, or nil
}

// pick chooses the replica for a fragment's read. exhausted: every replica has failed to serve it.
func pick(insync []*volumeServer, f *fragment, id chunk.ID, now int64) (r route, exhausted bool) {
	var array [8]*volumeServer
	usable, exhausted := array[:0], f.failure != 0
	for _, vs := range insync {
		if slices.Contains(f.refusedBy, vs) {
			continue
		}
		exhausted = false
		if vs.link.is(linkUp) && !slices.Contains(f.unreachable, vs) {
			usable = append(usable, vs)
		}
	}
	return steer(usable, id, int64(f.length), now), exhausted
}

// steer chooses the server with the highest rank for a read of a chunk.
func steer(servers []*volumeServer, id chunk.ID, length, now int64) (r route) {
	read, write, load := int64(math.MaxInt64), int64(math.MaxInt64), int64(math.MaxInt64)
	for _, vs := range servers {
		l := vs.link
		read, write, load = min(read, l.reads.readCost(now)), min(write, l.writes.writeCost(now)), min(load, l.bytes.Load())
	}
	best := uint64(0)
	for _, vs := range servers {
		l, rank := vs.link, affinity(id, vs.id)
		if l.bytes.Load() <= load+max(loadSlack, loadReads*length) {
			rank |= rankUnloaded
		}
		if l.local.Load() {
			rank |= rankLocal
		}
		if l.writes.writeCost(now) <= slowFactor*write+slowWriteMargin {
			rank |= rankWritesFast
		}
		if l.reads.readCost(now) <= slowFactor*read+slowReadMargin {
			rank |= rankReadsFast
		}
		if r.to == nil || rank > best {
			r.to, best = vs, rank
		}
	}
	for _, vs := range servers {
		if vs != r.to && vs.link.needsProbe(read, now) {
			r.probe = vs
		}
	}
	return r
}

// affinity orders the replicas of a chunk by rendezvous hashing. All clients read a chunk from the
// same server, so only one page cache holds its data, and a change of the other replicas does not
// move the reads.
func affinity(id chunk.ID, server uint32) uint64 {
	const odd = 0x9e3779b97f4a7c15
	x := id.File*odd + (uint64(id.Index)<<32 | uint64(server))
	for range 3 {
		x = (x ^ x>>32) * odd
	}
	return x >> 32
}

// isLocal reports whether chunk servers with this host name run on the client's host. On a host
// without a name of its own, they append the host's ID.
func (c *Config) isLocal(host string) bool {
	return c.Host != "" && (host == c.Host || host == c.Host+" "+c.HostID)
}
