package leader

import (
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/meta/metapb"
)

// statusDescs lists the metrics that are made of the cluster's status.
var statusDescs []*prometheus.Desc

func statusDesc(name, help string, labels ...string) *prometheus.Desc {
	d := prometheus.NewDesc("pstorage_"+name, help, labels, nil)
	statusDescs = append(statusDescs, d)
	return d
}

var (
	chunkStateDesc  = statusDesc("mds_chunks_by_state", "Chunks, each in one state.", "state")
	queuedDesc      = statusDesc("mds_recovery_queued_chunks", "Chunks that wait for replicas, those under way included.")
	allocatableDesc = statusDesc("mds_allocatable_bytes", "Further data that fit with the default number of copies.", "tier", "failure_domain")
	capacityDesc    = statusDesc("mds_allocatable_capacity_bytes", "Data that would fit if the servers were empty.", "tier", "failure_domain")

	clientsDesc        = statusDesc("mds_clients", "Clients that have volumes open.")
	clientBytesDesc    = statusDesc("mds_client_bytes_per_second", "Throughput of all clients, over the last 20 s.", "op")
	clientRequestsDesc = statusDesc("mds_client_requests_per_second", "Requests of all clients, over the last 20 s.", "op")
	clientLatencyDesc  = statusDesc("mds_client_latency_seconds", "Average time of clients' requests, over the last 20 s.")
	clientLongestDesc  = statusDesc("mds_client_latency_max_seconds", "Longest time of a client's request, over the last 20 s.")

	serverUpDesc  = statusDesc("mds_chunk_server_up", "1 while a chunk server is heard of.", "cs", "host", "tier")
	memberUpDesc  = statusDesc("mds_metadata_server_up", "1 while a metadata server is heard of.", "mds")
	memberLagDesc = statusDesc("mds_metadata_server_lag_entries", "Entries of the log that a metadata server lacked at its last report.", "mds")
)

// gauges takes metrics that are gauges.
type gauges chan<- prometheus.Metric

func (ch gauges) set(d *prometheus.Desc, v float64, labels ...string) {
	ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
}

// flag sets 1 or 0.
func (ch gauges) flag(d *prometheus.Desc, is bool, labels ...string) {
	v := 0.0
	if is {
		v = 1
	}
	ch.set(d, v, labels...)
}

// status collects the figures that stat shows, so that the leader's page alone describes the
// cluster.
func (ch gauges) status(s *metapb.StatusReply) {
	n := s.States
	for state, count := range map[string]uint64{"offline": n.GetOffline(), "pending": n.GetPending(), "blocked": n.GetBlocked(), "replicating": n.GetReplicating(),
		"void": n.GetVoid(), "standby": n.GetStandby(), "urgent": n.GetUrgent(), "degraded": n.GetDegraded(), "overcommitted": n.GetOvercommitted(),
		"deleting": n.GetDeleting(), "healthy": n.GetHealthy()} {
		ch.set(chunkStateDesc, float64(count), state)
	}
	ch.set(queuedDesc, float64(s.Recovery.GetQueued()))
	for _, r := range s.Rooms {
		tier := "all"
		if r.Tier != nil {
			tier = number(*r.Tier)
		}
		ch.set(allocatableDesc, float64(r.Available), tier, r.Domain)
		ch.set(capacityDesc, float64(r.Capacity), tier, r.Domain)
	}
	ch.set(clientsDesc, float64(s.Clients))
	ch.clients(s.Io)
	ch.servers(s)
}

func (ch gauges) clients(io *metapb.IO) {
	ch.set(clientBytesDesc, float64(io.GetReadBytes()), "read")
	ch.set(clientBytesDesc, float64(io.GetWriteBytes()), "write")
	ch.set(clientRequestsDesc, float64(io.GetReads()), "read")
	ch.set(clientRequestsDesc, float64(io.GetWrites()), "write")
	ch.set(clientRequestsDesc, float64(io.GetFlushes()), "flush")
	ch.set(clientLatencyDesc, float64(io.GetLatencyUs())/1e6)
	ch.set(clientLongestDesc, float64(io.GetLatencyMaxUs())/1e6)
}

func (ch gauges) servers(s *metapb.StatusReply) {
	for _, c := range s.Servers {
		if c.State != metapb.Server_DROPPED {
			ch.flag(serverUpDesc, c.State == metapb.Server_ACTIVE, number(c.Id), c.Machine, number(c.Tier))
		}
	}
	for _, m := range s.Mds {
		id := strconv.FormatUint(m.Id, 10)
		ch.flag(memberUpDesc, m.State != metapb.Mds_UNAVAIL, id)
		ch.set(memberLagDesc, float64(m.Behind), id)
	}
}

// diskDesc describes a metric of a disk. The serial number tells a disk from the one that had its
// name before.
func diskDesc(name, help string, labels ...string) *prometheus.Desc {
	return statusDesc("disk_"+name, help, append([]string{"host", "disk", "serial"}, labels...)...)
}

var (
	diskInfoDesc     = diskDesc("info", "1 for each disk.", "model")
	diskUseDesc      = diskDesc("use_info", "1 for each thing that the cluster keeps on a disk.", "use", "server")
	diskCapacityDesc = diskDesc("capacity_bytes", "Size of a disk.")
	diskSmartDesc    = diskDesc("smart_state", "1 for a disk's state by S.M.A.R.T., 0 for the others.", "state")
	diskCheckedDesc  = diskDesc("smart_check_timestamp_seconds", "When smartctl last had a result.")
	diskDefectsDesc  = diskDesc("smart_defects", "A disk's counters that should be 0.", "kind")
	diskCelsiusDesc  = diskDesc("temperature_celsius", "Temperature of a disk at its last check.")
	diskWearDesc     = diskDesc("wear_ratio", "Share of an SSD's rated endurance that is used.")
	diskLatencyDesc  = diskDesc("latency_seconds", "Average time of a disk's transfers, over the last 20 s.")
	diskBusyDesc     = diskDesc("busy_ratio", "Share of the last 20 s in which a disk had something to do.")
	diskSlowDesc     = diskDesc("slow", "1 while a disk is much slower than equal ones.")
)

func (ch gauges) disk(d *metapb.Disk) {
	of := func(more ...string) []string { return append([]string{d.Host, d.Name, d.Serial}, more...) }
	ch.set(diskInfoDesc, 1, of(d.Model)...)
	ch.set(diskCapacityDesc, float64(d.Capacity), of()...)
	ch.flag(diskSlowDesc, d.Slow, of()...)
	for _, u := range d.Uses {
		ch.set(diskUseDesc, 1, of(u.Kind, strconv.FormatUint(u.Server, 10))...)
	}
	if t := d.Traffic; t != nil {
		ch.set(diskLatencyDesc, float64(t.LatencyUs)/1e6, of()...)
		ch.set(diskBusyDesc, float64(t.Busy), of()...)
	}
	for state, name := range metapb.Smart_State_name {
		ch.flag(diskSmartDesc, d.Smart.GetState() == metapb.Smart_State(state), of(strings.ToLower(name))...)
	}
	s := d.Smart
	if s.GetCheckedUnix() == 0 {
		return
	}
	ch.set(diskCheckedDesc, float64(s.CheckedUnix), of()...)
	for kind, n := range s.Defects {
		ch.set(diskDefectsDesc, float64(n), of(kind)...)
	}
	if s.Celsius != nil {
		ch.set(diskCelsiusDesc, float64(*s.Celsius), of()...)
	}
	if s.Wear != nil {
		ch.set(diskWearDesc, float64(*s.Wear)/100, of()...)
	}
}
