package status

import (
	"slices"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/internal/review"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// RecoveredMetadata reports metadata that is still being verified after a recovery.
func (m *Monitor) RecoveredMetadata(v *fsm.View, add func(health.Condition)) {
	if !m.leader.Verifying() {
		return
	}
	c := health.Condition{Code: catalog.MetadataRecovered,
		What: "the metadata was restored with mds-recover. Volumes cannot be opened until it has been reconciled with the " +
			"chunk servers, which is in progress"}
	for _, id := range m.Silent(v) {
		c.Kind, c.Object = health.ChunkServer, number(id)
		c.What = "{has|have} not connected since the metadata was restored with mds-recover. Volumes cannot be opened until " +
			"all chunk servers have reported their replicas"
		c.Advice = `start the chunk server{|s}, or drop permanently lost servers with "pstorage rm-cs -f ID"`
		add(c)
	}
	if c.Object == "" {
		add(c)
	}
}

// StoppedRecovery reports that replicas are not being rebuilt.
func (m *Monitor) StoppedRecovery(v *fsm.View, add func(health.Condition)) {
	switch {
	case !m.leader.Recovery().Progress().Stopped:
	case m.Settings(v).ManualRecovery:
		add(health.Condition{Code: catalog.RecoveryStopped,
			What:   "chunk servers are offline, and their replicas are not being rebuilt because the license does not include automatic recovery",
			Advice: `start the chunk servers, or remove failed disks with "pstorage disk remove ID" and lost hosts with "pstorage host remove HOST"`})
	default:
		add(health.Condition{Code: catalog.RecoveryStopped,
			What: "automatic recovery is suspended because too many chunk servers or hosts are offline"})
	}
}

// LowSpace reports a cluster that is full, or nearly so.
func (m *Monitor) LowSpace(v *fsm.View, add func(health.Condition)) {
	c := health.Condition{Code: catalog.RoomScarce, Advice: review.SpaceAdvice(v)}
	total, free := metapb.SpaceOf(slices.DeleteFunc(m.Servers(v), func(s *metapb.Server) bool { return s.State != metapb.Server_ACTIVE }))
	switch a := m.Space.allocatable(v); {
	case a != nil && a.Available == 0 && m.Space.fitsMinimum(v):
		c.Severity, c.What = health.Degraded, "too few chunk servers have free space, so new data gets fewer replicas than wanted"
	case a != nil && total > 0 && a.Available == 0 && m.surveyor.hasPlaces(v): // else it is not space that is lacking
		c.Severity, c.What = health.Blocked, "the cluster is out of space. Writes that need new chunks wait, or fail if their client can pause"
	case a.GetCapacity() > 0 && m.Space.IsLow(a):
		c.What = "the cluster is low on space: at most 10% of the allocatable space is left"
	case total > 0 && free <= total/lowSpaceShare:
		c.What = "the cluster is low on space: at most 10% of the disk space is free"
	default:
		return
	}
	add(c)
}
