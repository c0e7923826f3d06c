package sessions

import (
	"time"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

const (
	// storeReserve is the percentage of a disk that a chunk server itself leaves out of the free
	// space it reports.
	storeReserve = 5
	// overwriteShare: one in so many bytes of all shards is kept free for overwrites.
	overwriteShare = 10
	// minFree is the free space that a server needs to get new replicas.
	minFree = 16 << 20
	// unknownFree is the free space that a server is taken to have before its first heartbeat.
	unknownFree = 1 << 30
	// loadUnit is the rate, operations per second, that halves a server's weight.
	loadUnit = 20000
	// steadySpan is the time over which the load is averaged that a server's share of the data depends
	// on.
	steadySpan = 30 * time.Minute
)

// Fleet returns all chunk servers, from the state and their sessions, with their free space as far
// as the parameters allow its use.
func (r *Registry) Fleet(v *fsm.View, settings config.Settings) balance.Fleet {
	out := balance.Fleet{}
	for _, known := range v.Servers() {
		s := &balance.Server{Server: known.Id, Host: known.Host, Location: known.Location, Tier: known.Tier,
			Leaving: known.Releasing || known.Dropped}
		out[known.Id] = s
		session := r.Get(known.Id)
		if session == nil {
			continue
		}
		s.Active, s.Free = !session.Failing(), unknownFree
		s.Held = r.Held(known.Id) || r.Flapping(known.Id, settings.OfflineAfter)
		beat, rate := session.Load()
		s.Load, s.Steady = rate/loadUnit, session.Steady()/loadUnit
		if beat != nil {
			s.Free, s.Used, s.Replicas, s.Disk = freeFor(beat, settings.FillMargin), beat.SpaceUsed, beat.Replicas, beat.FileSystem
			s.Service = time.Duration(beat.DiskServiceUs) * time.Microsecond
		}
	}
	out.RateDisks()
	out.SetAside(OverwriteReserve(v), settings.Headroom)
	r.Claims.Apply(out)
	return out
}

// OverwriteReserve returns the raw space that new chunks leave free. Overwrites of packed data need
// it until their chunks are repacked.
func OverwriteReserve(v *fsm.View) uint64 { return v.Packs().Usage(0).Stored / overwriteShare }

// Candidates returns the servers that may get replicas of new chunks, and a reserve for when these
// are too few.
func (r *Registry) Candidates(settings config.Settings) (all, reserve []placement.Candidate) {
	_ = r.state.View(func(v *fsm.View) error { // a state that cannot be read has no candidates
		fleet := r.Fleet(v, settings).For(balance.Client)
		all, reserve = fleet.Candidates(), fleet.Reserve()
		return nil
	})
	return all, reserve
}

// freeFor returns the free space of a server beyond the margin. It is none below the server's own
// reserve, since the server refuses new replicas then.
func freeFor(b *metapb.Heartbeat, margin int) uint64 {
	free := int64(b.SpaceFree) - int64(b.SpaceTotal/100)*int64(max(margin-storeReserve, 0))
	if free < minFree {
		return 0
	}
	return uint64(free)
}
