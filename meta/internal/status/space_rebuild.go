package status

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/review"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

const (
	// rebuildSpaceDelay is how long space must be short before the warning begins.
	rebuildSpaceDelay = 10 * time.Minute
	// The warning ends when the rebuild would fit without 1/rebuildSpaceMargin of the free space.
	rebuildSpaceMargin = 10
)

// rebuildSpace watches whether the loss of a failure domain could be rebuilt.
type rebuildSpace struct {
	mu         sync.Mutex
	worst      *metapb.RebuildSpace // nil: not known, or not applicable. It is replaced, and never changed
	shortSince time.Time            // zero: the space suffices
	warning    bool
}

// recall continues the warning of an earlier leader.
func (r *rebuildSpace) recall(v *fsm.View) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.warning = slices.ContainsFunc(v.StandingConditions(), func(s *fsmpb.StandingCondition) bool { return s.Code == catalog.RebuildNoSpace.String() })
	return nil
}

// update takes a new measurement. ample: the space suffices with a margin.
func (r *rebuildSpace) update(worst *metapb.RebuildSpace, ample bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.worst = worst
	switch {
	case worst.GetShortfall() == 0:
		r.shortSince, r.warning = time.Time{}, r.warning && !ample
	case r.shortSince.IsZero():
		r.shortSince = time.Now()
	case time.Since(r.shortSince) >= rebuildSpaceDelay:
		r.warning = true
	}
}

func (r *rebuildSpace) get() (worst *metapb.RebuildSpace, warning bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.worst, r.warning
}

// conditions is a health.Source.
func (r *rebuildSpace) conditions(v *fsm.View, add func(health.Condition)) {
	worst, warning := r.get()
	if !warning {
		return
	}
	unit, lost := "failure domain", "a failure domain"
	if worst != nil {
		if unit = worst.Domain; unit == topology.Disk {
			unit = health.ChunkServer
		}
		lost = unit + " " + worst.Name
	}
	add(health.Condition{Code: catalog.RebuildNoSpace,
		What:   fmt.Sprintf("if %s failed, the other %ss would have too little free space to rebuild its replicas", lost, unit),
		Advice: review.SpaceAdvice(v)})
}

// measureRebuildSpace assumes the default attributes for all data. It keeps the last result while a
// server is down that may soon be back, so that a restart neither begins nor ends the warning.
func (m *Monitor) measureRebuildSpace(v *fsm.View) {
	set := config.Parse(v.Config())
	if !m.Space.AllReported(v, set) {
		return
	}
	policy, rank := v.Policy(fsm.Root, v.Node(fsm.Root)), balance.Background
	if policy.Norm <= max(policy.Min, 2) { // every loss is urgent
		rank = balance.Urgent
	}
	fleet := m.Sessions.Fleet(v, set).For(rank)
	up := fleet.Usable()
	_, separated := placement.Replicas(up, policy, set.StrictFailureDomain)
	var servers, tighter []placement.Usage
	for _, c := range up {
		used := fleet[c.Server].Used
		servers = append(servers, placement.Usage{Place: c.Place, Used: used, Free: c.Free})
		tighter = append(tighter, placement.Usage{Place: c.Place, Used: used, Free: c.Free - c.Free/rebuildSpaceMargin})
	}
	loss, applies := placement.WorstLoss(servers, policy.Domain, separated, int(policy.Norm))
	if !applies {
		m.rebuildSpace.update(nil, true)
		return
	}
	name := loss.Place.Domain(policy.Domain)
	if policy.Domain == topology.Host {
		name = topology.HostName(name, v.Server(loss.Place.Server).GetGeneration().GetHost())
	}
	withMargin, _ := placement.WorstLoss(tighter, policy.Domain, separated, int(policy.Norm))
	m.rebuildSpace.update(&metapb.RebuildSpace{Domain: policy.Domain, Name: name, Needed: loss.Needed, Shortfall: loss.Shortfall}, withMargin.Shortfall == 0)
}
