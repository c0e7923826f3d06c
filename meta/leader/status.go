package leader

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/review"
	"pstorage/meta/internal/status"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/budget"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/monitoring/health"
)

// Status describes the cluster. Its cost must not grow with the number of files.
func (l *Leader) Status(_ context.Context, in *metapb.StatusRequest) (*metapb.StatusReply, error) {
	out := &metapb.StatusReply{Mds: l.consensus.Metadata()}
	err := l.View(func(v *fsm.View) error {
		l.monitor.Status(v, in.GetClients(), out)
		_, _, n := v.Totals()
		out.Recovery, out.Repaired, out.Awaiting = l.progress(v, n), l.scrub.Repaired(), l.scrub.Awaiting()
		out.LedSeconds, out.Growth = uint64(time.Since(l.leases.since).Seconds()), l.history.Growth(v)
		out.Packing, out.LostBlocks = l.packing.Total(v), l.losses.Total(v)
		out.License, out.Networks = l.describeLicense(v), l.networks(v).message()
		if in.GetClients() {
			out.Disks = l.disks.Describe(v)
		}
		if in.GetEvents() > 0 {
			out.Events = events.List(v, &metapb.ListEventsRequest{Limit: in.Events}).Events
		}
		return nil
	})
	if l.alive.Err() != nil { // Close ends the sessions, so all chunk servers would seem to be down
		return nil, Status(ErrDeposed)
	}
	return out, Status(err)
}

// beginMonitor sets up the monitor of the cluster's status.
func (l *Leader) beginMonitor() {
	checks := status.Checks{Sessions: l.sessions, Servers: l.servers, Metadata: l.consensus.Metadata, Settings: licensedSettings, Disk: l.disks.NameOf}
	answers := func(host string) bool { return l.daemons.Answers(host) } // l.daemons is set later
	l.monitor = status.NewMonitor(monitored{l}, checks, status.Explainer{Stopped: l.excuses.covers, Answers: answers})
	for _, s := range l.sources() {
		l.Watch(s)
	}
}

// sources lists the checks that make up the cluster's health.
func (l *Leader) sources() []health.Source {
	m := l.monitor
	return []health.Source{m.UnreachableServers, m.RecoveredMetadata, review.Conditions, review.UnknownServers(l.sessions),
		m.StoppedRecovery, m.DiskFaults, m.ChunkServers, l.copies, m.MetadataServers, m.Volumes, l.licenseConditions, m.LowSpace,
		m.PausedWork, l.history.Conditions, m.RebuildSpace, l.fullServers, l.awaitedBlocks, l.outsideNetworks, l.disks.Conditions, l.writeCaches.conditions,
		m.Tiers, refusedClients, budget.Tokens, l.limits.Conditions}
}

// Watch adds a source to the cluster's health.
func (l *Leader) Watch(s health.Source) { l.monitor.Watch(s) }

func (l *Leader) awaitedBlocks(_ *fsm.View, add func(health.Condition)) {
	if n := l.scrub.Awaiting(); n > 0 {
		add(health.Condition{Code: catalog.BlocksBad,
			What: fmt.Sprintf("corrupt blocks in %s cannot be repaired while chunk servers that may have valid replicas are down", english.Count(n, "chunk"))})
	}
}

func number(id uint32) string { return strconv.FormatUint(uint64(id), 10) }

// monitored implements status.Leader.
type monitored struct{ *Leader }

func (m monitored) Recovery() status.Recovery { return m.recovery }

func (m monitored) Lapsed(file uint64, n *fsmpb.Node) (time.Time, bool) {
	return m.leases.lastContact(file), n.Holder != nil && !yields(n.Holder) && m.leases.over(file, n)
}

func (m monitored) Contacted(file uint64, n *fsmpb.Node) bool { return m.leases.contacted(file, n) }

func (m monitored) Limits(v *fsm.View, add func(health.Condition)) {
	m.quotas(v, add)
	m.tenantRefusals.report(add)
}
