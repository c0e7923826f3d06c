package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

// The status may contradict the real state only as long as the cluster needs to notice a change.
const (
	auditInterval = 2 * time.Second
	// redundancyDelay covers missed heartbeats, and a leader that has not noticed its successor.
	redundancyDelay = 20 * time.Second
	// lossDelay also covers the longest pause and the timeouts of the search for affected clones.
	lossDelay = time.Minute
)

// auditor checks that the cluster's status is true:
//
//   - While the cluster is healthy, every chunk has all of its replicas, every pack has all of its
//     shards, and each volume survives as many host failures as it claims.
//   - A volume or snapshot that reads a lost block is reported by name, unless that is acknowledged
//     or the cluster reports that it cannot read data.
//
// Damage on a disk counts from the moment that its chunk server has read it.
type auditor struct {
	s      *Sim
	admin  metapb.MetaClient
	tables bool // read block tables, which disturbs the disks and is therefore not done without cause
}

// audit runs an auditor until the workload ends.
func (s *Sim) audit() {
	admin, err := s.metaClient("auditor")
	if err != nil {
		s.wrong("the auditor cannot connect: %v", err)
		return
	}
	defer admin.Close()
	a, since := &auditor{s: s, admin: admin}, map[string]time.Time{}
	for s.pause(auditInterval); !s.ended(); s.pause(auditInterval) {
		found := a.contradictions()
		maps.DeleteFunc(since, func(what string, _ time.Time) bool { return found[what] == 0 })
		for what, delay := range found {
			if first, known := since[what]; !known {
				since[what] = time.Now()
			} else if time.Since(first) > delay {
				s.wrong("for more than %v, %s", delay, what)
			}
		}
	}
}

// awaitTrueStatus is the audit at the end of a run, which always reads the block tables.
func (s *Sim) awaitTrueStatus(admin metapb.MetaClient) error {
	a := &auditor{s: s, admin: admin, tables: true}
	return s.await(lossDelay, "the status is true", func() string {
		return strings.Join(slices.Sorted(maps.Keys(a.contradictions())), "; ")
	})
}

// contradictions returns what the status gets wrong now, each with the time that it may last.
func (a *auditor) contradictions() map[string]time.Duration {
	r := a.s.observe()
	var damaged []string
	if a.tables = a.tables || r.gaveUpBlocks; a.tables {
		damaged = r.damagedVolumes()
	}
	if len(damaged)+len(r.shortages)+len(r.packed) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	status, err := a.admin.Status(ctx, &metapb.StatusRequest{})
	if err != nil {
		return nil // no claim is made
	}
	found := map[string]time.Duration{}
	for _, path := range damaged {
		if !reportsLoss(status, path) && status.Lost == 0 && !status.Verifying {
			found[path+" has lost blocks that the status does not report"] = lossDelay
		}
	}
	if status.Health > metapb.Condition_WARNING {
		return found
	}
	for _, what := range r.shortages {
		found["the cluster is healthy, but "+what] = redundancyDelay
	}
	for _, path := range slices.Sorted(maps.Keys(r.packed)) {
		f, _ := a.admin.Lookup(ctx, &metapb.LookupRequest{Path: path}) // a failure makes no claim
		if p := views.NewVolume(f).Packing; p != nil && p.Survives != nil && *p.Survives > r.packed[path] {
			found[fmt.Sprintf("%s claims to survive %d failures, but survives %d without the shards %v",
				path, *p.Survives, r.packed[path], r.lostShards[path])] = redundancyDelay
		}
	}
	return found
}

func reportsLoss(status *metapb.StatusReply, path string) bool {
	return slices.ContainsFunc(status.Conditions, func(c *metapb.Condition) bool {
		return c.Code == "blocks-lost" && c.Severity == metapb.Condition_FAILURE && slices.Contains(c.Objects, path[1:])
	})
}
