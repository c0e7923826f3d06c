package status

import (
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// Status describes the chunks, servers, clients, space and health of the cluster. Clients ask for
// it when they connect and for statfs, so its cost must not grow with the number of files.
func (m *Monitor) Status(v *fsm.View, withClients bool, out *metapb.StatusReply) {
	out.Cluster, out.ClusterId = v.Cluster()
	out.Servers, out.Config = m.Servers(v), config.All(v.Config())
	countAbsent(v, out.Servers)
	out.Scrubbing = &metapb.Scrubbing{}
	for _, s := range out.Servers {
		addScrubbing(out.Scrubbing, s.Scrubbing)
	}
	var n fsm.Counts
	out.Files, out.Size, n = v.Totals()
	n, out.Lost = m.surveyor.faring(v, n)
	out.Chunks, out.Degraded, out.Unwritable, out.Syncing = n.Chunks, n.Degraded, n.Unwritable, n.Syncing
	out.Healthy = n.Chunks - n.Degraded
	out.Losses, _ = v.Losses()
	out.TrashEntries, out.TrashBytes = v.TrashTotals()
	holdings, clients := m.surveyor.holdings(v)
	users := m.Clients.users()
	out.Clients, out.Io = clients, users.total()
	if withClients {
		for _, h := range holdings {
			users.holds(h)
		}
		out.InUse = users.list()
	}
	out.Waiting, out.WaitingFiles = m.Clients.waiting.all()
	if out.Verifying = m.leader.Verifying(); out.Verifying {
		out.Unheard = m.Silent(v)
	}
	out.States, out.Replication = m.surveyor.chunkStates(v, n.Chunks), copies(v)
	out.Allocatable, out.Rooms = m.Space.layout(v, out.Replication)
	out.RebuildSpace, _ = m.rebuildSpace.get()
	now := m.health.Look(v)
	out.Health, out.Conditions = now.Worst(), now.Together()
}

// Collect sends the metrics of the cluster's totals and health.
func (m *Monitor) Collect(v *fsm.View, g Gauges) {
	files, bytes, n := v.Totals()
	n, lost := m.surveyor.faring(v, n)
	g.Totals(Totals{Files: files, Bytes: bytes, Chunks: n, Lost: lost, Servers: m.Servers(v), Allocatable: m.Space.allocatable(v)})
	g.Health(m.health.Look(v))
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

// addScrubbing adds one server's figures to the sum.
func addScrubbing(sum, s *metapb.Scrubbing) {
	sum.Replicas += s.GetReplicas()
	sum.Bytes += s.GetBytes()
	sum.Bad += s.GetBad()
	sum.Mended += s.GetMended()
	sum.Never += s.GetNever()
	if when := s.GetOldestUnix(); when != 0 && (sum.OldestUnix == 0 || when < sum.OldestUnix) {
		sum.OldestUnix = when
	}
}
