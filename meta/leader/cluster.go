package leader

import (
	"context"
	"slices"
	"time"

	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
)

// maxParameters is the most parameters of one SetConfig.
const maxParameters = 100

// Status describes the cluster. Clients call it when they connect and for statfs, so its cost must
// not grow with the number of files.
func (l *Leader) Status(_ context.Context, in *metapb.StatusRequest) (*metapb.StatusReply, error) {
	out := &metapb.StatusReply{Mds: l.consensus.Metadata()}
	err := l.View(func(v *fsm.View) error {
		out.Cluster, out.ClusterId = v.Cluster()
		out.Servers, out.Config = l.servers(v), config.All(v.Config())
		countAbsent(v, out.Servers)
		out.Scrubbing, out.Repaired, out.Awaiting = &metapb.Scrubbing{}, l.scrub.Repaired(), l.scrub.Awaiting()
		for _, s := range out.Servers {
			addScrubbing(out.Scrubbing, s.Scrubbing)
		}
		var n fsm.Counts
		out.Files, out.Size, n = v.Totals()
		out.Recovery = l.progress(v, n)
		n, out.Lost = l.faring(v, n)
		out.Chunks, out.Degraded, out.Unwritable, out.Syncing = n.Chunks, n.Degraded, n.Unwritable, n.Syncing
		out.Healthy = n.Chunks - n.Degraded
		out.Losses, out.LostBlocks = v.Losses()
		holdings, clients := l.holdings(v)
		users := l.usersNow()
		out.Clients, out.Io = clients, users.total()
		if in.GetClients() {
			for _, h := range holdings {
				users.holds(h)
			}
			out.InUse, out.Disks = users.list(), l.disks.List()
		}
		out.Waiting, out.WaitingFiles = l.waiting.all()
		if out.Verifying = l.Verifying(); out.Verifying {
			out.Unheard = l.silent(v)
		}
		out.States, out.LedSeconds = l.chunkStates(v, n.Chunks), uint64(time.Since(l.leases.since).Seconds())
		out.Replication = copies(v)
		out.Allocatable, out.Rooms = l.layout(v, out.Replication)
		out.Growth = l.history.Growth(v)
		out.RebuildSpace, _ = l.rebuildSpace.get()
		out.License = l.describeLicense(v)
		out.Networks = l.networks(v).message()
		if in.GetEvents() > 0 {
			out.Events = events.List(v, &metapb.ListEventsRequest{Limit: in.Events}).Events
		}
		now := l.health.Look(v)
		out.Health, out.Conditions = now.Worst(), now.Together()
		return nil
	})
	return out, Status(err)
}

// countAbsent gives the servers that cannot report their replicas the number that the metadata
// have.
func countAbsent(v *fsm.View, all []*metapb.Server) {
	for _, s := range all {
		if s.State == metapb.Server_INACTIVE || s.State == metapb.Server_OFFLINE {
			s.Replicas = v.Members(s.Id)
		}
	}
}

// SetConfig sets parameters.
func (l *Leader) SetConfig(ctx context.Context, in *metapb.SetConfigRequest) (*metapb.SetConfigReply, error) {
	if len(in.Set) > maxParameters {
		return nil, Status(invalid("cannot set %d parameters at once", len(in.Set)))
	}
	for name, value := range in.Set {
		if err := config.Check(name, value); err != nil {
			return nil, Status(err)
		}
	}
	if err := l.View(func(v *fsm.View) error { return keepsTargets(v, in.Set[config.Front]) }); err != nil {
		return nil, Status(err)
	}
	if len(in.Set) > 0 {
		_, err := l.consensus.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetConfig{SetConfig: &fsmpb.SetConfig{Set: in.Set}}})
		if err != nil {
			return nil, Status(err)
		}
		l.recovery.Rescan()
	}
	out := &metapb.SetConfigReply{}
	err := l.View(func(v *fsm.View) error {
		out.Config, out.Notes = config.All(v.Config()), config.Notes(v.Config())
		return nil
	})
	return out, Status(err)
}

// CreateServer gives a new chunk server its number.
func (l *Leader) CreateServer(ctx context.Context, in *metapb.CreateServerRequest) (*metapb.CreateServerReply, error) {
	s, err := propose[*fsmpb.Server](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_CreateServer{CreateServer: &fsmpb.CreateServer{
		Address: in.Address, Host: in.Host, Created: unixNow(), Location: in.Location, Tier: in.Tier}}})
	if err != nil {
		return nil, Status(err)
	}
	return l.serverCreated(s)
}

// degradation counts chunks that are worse off than the number of their in-sync replicas says,
// because some of these replicas are unverified or on servers that are down.
type degradation struct {
	degraded, unwritable uint64   // not among those that the metadata count
	lost                 uint64   // no server can serve them now
	unverified           uint64   // of the lost ones: a server that is up has an unverified replica
	awaited              []uint32 // some of the servers that have copies and are not up
}

// maxAwaited bounds the missing servers that are named for each file.
const maxAwaited = 16

// await adds a server that has replicas and is not up.
func (a *degradation) await(server uint32) {
	if i, known := slices.BinarySearch(a.awaited, server); !known && len(a.awaited) < maxAwaited {
		a.awaited = slices.Insert(a.awaited, i, server)
	}
}

func (a *degradation) add(b degradation) {
	a.degraded += b.degraded
	a.unwritable += b.unwritable
	a.lost += b.lost
	a.unverified += b.unverified
	for _, s := range b.awaited {
		a.await(s)
	}
}

// on returns the counts of the metadata, corrected by the degraded chunks.
func (a degradation) on(n fsm.Counts) fsm.Counts {
	n.Degraded = min(n.Degraded+a.degraded, n.Chunks) // the count may be of a moment before
	n.Unwritable = min(n.Unwritable+a.unwritable, n.Chunks)
	return n
}

// degradation counts, by file, the chunks that lack replicas now.
func (l *Leader) degradation(v *fsm.View) map[uint64]degradation { return l.chunkSurvey(v).degraded }

// faring corrects the counts of all chunks, which the metadata give as n, by those that are
// degraded.
func (l *Leader) faring(v *fsm.View, n fsm.Counts) (now fsm.Counts, lost uint64) {
	all := l.chunkSurvey(v).total
	return all.on(n), all.lost
}

func (l *Leader) countDegraded(v *fsm.View) (map[uint64]degradation, states) {
	out, judge := map[uint64]degradation{}, l.newJudge(v)
	var c fsm.Chunk
	for _, s := range v.Servers() {
		if l.sessions.MayComeBack(s.Id) {
			continue
		}
		count := func(k fsm.ChunkKey) bool {
			if !v.Chunk(k, &c) {
				return true
			}
			// Each chunk is found once: with the first of its servers that cannot serve it.
			good, first := l.servable(k, &c)
			if first != s.Id {
				return true
			}
			if f := judge.file(k.File); f != nil {
				judge.count(k, &c, good)
				a := out[k.File]
				a.add(ails(good, len(c.Insync), f.Policy))
				if good == 0 && l.hasUnverified(k, &c) {
					a.unverified++
				}
				l.awaited(c.Insync, &a)
				out[k.File] = a
			}
			return true
		}
		if session := l.sessions.Get(s.Id); session != nil {
			for _, k := range session.Unsound(maxInventoryKeys) {
				count(k)
			}
			continue
		}
		v.Replicas(s.Id, func(b *fsm.Block) bool {
			return b.Each(func(index uint32) bool { return count(fsm.ChunkKey{File: b.File, Index: index}) })
		})
	}
	l.countFormers(v, out)
	judge.countWatched()
	judge.countSurplus()
	return out, judge.states
}

// away tells whether clients cannot use the replicas of a server now.
func (l *Leader) away(server uint32) bool {
	return l.sessions.Get(server) == nil || l.sessions.Held(server)
}

// awaited adds those of a chunk's servers that are away.
func (l *Leader) awaited(servers []uint32, a *degradation) {
	for _, s := range servers {
		if l.away(s) {
			a.await(s)
		}
	}
}

// maxWatched is how many chunks without enough replicas are searched for the servers that had some
// before.
const maxWatched = 4096

// countFormers adds the servers that are down and had replicas which were given up since. It begins
// with the chunks that have the fewest replicas.
func (l *Leader) countFormers(v *fsm.View, out map[uint64]degradation) {
	var c fsm.Chunk
	seen := 0
	v.Watch(0, fsm.ChunkKey{}, func(_ int, k fsm.ChunkKey) bool {
		if seen++; v.Chunk(k, &c) {
			a := out[k.File]
			for _, f := range c.Former {
				if l.away(f.Server) && !f.Corrupt {
					a.await(f.Server)
				}
			}
			out[k.File] = a
		}
		return seen < maxWatched
	})
}

// ails tells how a chunk fares if only good of its in-sync replicas can be used now.
func ails(good, insync int, p fsm.Policy) (a degradation) {
	if good < int(p.Norm) && insync >= int(p.Norm) {
		a.degraded = 1
	}
	if good < int(p.Min) && insync >= int(p.Min) {
		a.unwritable = 1
	}
	if good == 0 {
		a.lost = 1
	}
	return a
}

// maxInventoryKeys bounds a list of unverified replicas.
const maxInventoryKeys = 1 << 22

// servable counts the in-sync replicas that can serve a chunk now; bad is the server of the first
// that cannot, or 0. Replicas on servers that have not yet had the time to attach to this leader
// count as good.
func (l *Leader) servable(k fsm.ChunkKey, c *fsm.Chunk) (good int, bad uint32) {
	for _, s := range c.Insync {
		switch {
		case l.sessions.Sound(s, k), l.sessions.MayComeBack(s):
			good++
		case bad == 0:
			bad = s
		}
	}
	return good, bad
}
