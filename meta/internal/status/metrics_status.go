package status

import (
	"math"
	"strconv"
	"strings"
	"time"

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
	chunkStateDesc  = statusDesc("mds_chunks_by_state", "Chunks by state; each chunk is counted once.", "state")
	queuedDesc      = statusDesc("mds_recovery_queued_chunks", "Chunks waiting to be rebuilt, including those in progress.")
	allocatableDesc = statusDesc("mds_allocatable_bytes", "Amount of new data that fits with the default number of replicas.", "tier", "failure_domain")
	capacityDesc    = statusDesc("mds_allocatable_capacity_bytes", "Amount of data that would fit if the cluster were empty.", "tier", "failure_domain")

	growthDesc    = statusDesc("mds_growth_bytes_per_second", "Sustained rate at which the allocatable space is used up; 0 without enough history.")
	fullInDesc    = statusDesc("mds_full_in_seconds", "Estimated time until the cluster is full; +Inf if it is not growing.")
	shortfallDesc = statusDesc("mds_rebuild_shortfall_bytes", "Raw space that would be missing to rebuild after the loss of a failure domain.")

	trashEntriesDesc = statusDesc("mds_trash_entries", "Volumes, files and rolled-back states in the trash.")
	trashBytesDesc   = statusDesc("mds_trash_bytes", "Size of the chunks in the trash, before replication.")

	clientsDesc        = statusDesc("mds_clients", "Clients that have volumes open.")
	clientBytesDesc    = statusDesc("mds_client_bytes_per_second", "Total client throughput over the last 20 s.", "op")
	clientRequestsDesc = statusDesc("mds_client_requests_per_second", "Total client IOPS over the last 20 s.", "op")
	clientLatencyDesc  = statusDesc("mds_client_latency_seconds", "Average client latency over the last 20 s.")
	clientLongestDesc  = statusDesc("mds_client_latency_max_seconds", "Maximum client latency over the last 20 s.")

	serverUpDesc  = statusDesc("mds_chunk_server_up", "1 while a chunk server is reachable.", "cs", "host", "tier")
	memberUpDesc  = statusDesc("mds_metadata_server_up", "1 while a metadata server is reachable.", "mds")
	memberLagDesc = statusDesc("mds_metadata_server_lag_entries", "Raft log entries by which a metadata server lagged at its last report.", "mds")
)

// Gauges takes metrics that are gauges.
type Gauges chan<- prometheus.Metric

func (ch Gauges) set(d *prometheus.Desc, v float64, labels ...string) {
	ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
}

// flag sets 1 or 0.
func (ch Gauges) flag(d *prometheus.Desc, is bool, labels ...string) {
	v := 0.0
	if is {
		v = 1
	}
	ch.set(d, v, labels...)
}

// Status collects the figures that stat shows, so that the leader's page alone describes the
// cluster.
func (ch Gauges) Status(s *metapb.StatusReply) {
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
	ch.outlook(s)
	ch.set(trashEntriesDesc, float64(s.TrashEntries))
	ch.set(trashBytesDesc, float64(s.TrashBytes))
	ch.set(clientsDesc, float64(s.Clients))
	ch.clients(s.Io)
	ch.servers(s)
}

func (ch Gauges) outlook(s *metapb.StatusReply) {
	fullIn := float64(s.Growth.GetFullInSeconds())
	if full := s.Allocatable.GetCapacity() > 0 && s.Allocatable.GetAvailable() == 0; full {
		fullIn = 0
	} else if fullIn == 0 {
		fullIn = math.Inf(1)
	}
	ch.set(fullInDesc, fullIn)
	ch.set(growthDesc, float64(s.Growth.GetBytesPerDay())/(24*time.Hour).Seconds())
	ch.set(shortfallDesc, float64(s.RebuildSpace.GetShortfall()))
}

func (ch Gauges) clients(io *metapb.IO) {
	ch.set(clientBytesDesc, float64(io.GetReadBytes()), "read")
	ch.set(clientBytesDesc, float64(io.GetWriteBytes()), "write")
	ch.set(clientRequestsDesc, float64(io.GetReads()), "read")
	ch.set(clientRequestsDesc, float64(io.GetWrites()), "write")
	ch.set(clientRequestsDesc, float64(io.GetFlushes()), "flush")
	ch.set(clientLatencyDesc, float64(io.GetLatencyUs())/1e6)
	ch.set(clientLongestDesc, float64(io.GetLatencyMaxUs())/1e6)
}

func (ch Gauges) servers(s *metapb.StatusReply) {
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
	diskInfoDesc         = diskDesc("info", "1 for each disk.", "model")
	diskUseDesc          = diskDesc("use_info", "1 for each use of a disk by the cluster.", "use", "server")
	diskCapacityDesc     = diskDesc("capacity_bytes", "Size of a disk.")
	diskSmartDesc        = diskDesc("smart_state", "1 for the current S.M.A.R.T. state of a disk, 0 for the other states.", "state")
	diskCheckedDesc      = diskDesc("smart_check_timestamp_seconds", "Unix time of the last smartctl result.")
	diskDefectsDesc      = diskDesc("smart_defects", "S.M.A.R.T. defect counters of a disk, which should be 0.", "kind")
	diskCelsiusDesc      = diskDesc("temperature_celsius", "Temperature of a disk at its last check.")
	diskWearDesc         = diskDesc("wear_ratio", "Fraction of an SSD's rated endurance that has been used.")
	diskLatencyDesc      = diskDesc("latency_seconds", "Average latency of a disk over the last 20 s.")
	diskBusyDesc         = diskDesc("busy_ratio", "Utilization of a disk over the last 20 s.")
	diskAcknowledgedDesc = diskDesc("smart_acknowledged", "1 while the S.M.A.R.T. warning of a disk is acknowledged.")
	diskSlowDesc         = diskDesc("slow", "1 while a disk is much slower than similar disks.")
)

// Disk collects the metrics of one disk.
func (ch Gauges) Disk(d *metapb.Disk) {
	of := func(more ...string) []string { return append([]string{d.Host, d.Name, d.Serial}, more...) }
	ch.set(diskInfoDesc, 1, of(d.Model)...)
	ch.set(diskCapacityDesc, float64(d.Capacity), of()...)
	ch.flag(diskSlowDesc, d.Slow, of()...)
	ch.flag(diskAcknowledgedDesc, d.Acknowledged, of()...)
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
