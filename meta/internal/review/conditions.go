package review

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/internal/catalog"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

const (
	// maxReported bounds the volumes in the conditions and metrics, which are computed every second.
	maxReported = 1000
	// maxListed bounds those in the plan of the acceptance.
	maxListed = 10_000

	advice = `check the data, and then run "pstorage accept-recovery"`
	// unconfirmed is the doubt about a volume without a sign of change.
	unconfirmed = "{is|are} doubtful after mds-recover, which cannot detect a missed resize, rename, rollback or deletion"
)

// doubts describes each sign, in the form of health.Condition.What.
var doubts = map[fsmpb.Doubt_Sign]string{
	fsmpb.Doubt_VANISHED:    "{lacks|lack} chunks that were deleted, or moved to an unknown chunk server, in the changes that mds-recover missed",
	fsmpb.Doubt_UNLINKED:    "{was|were} found by mds-recover, but not the parent snapshot, whose data reads as zeros",
	fsmpb.Doubt_MIRRORED:    "{has|have} received a mirror's transfer, perhaps only in part, or writes after a failover, in the changes that mds-recover missed",
	fsmpb.Doubt_DISCARDED:   "{was|were} rolled back or deleted in the changes that mds-recover missed, and may now be at another snapshot",
	fsmpb.Doubt_RESTORED:    "{was|were} opened, and so probably restored from the trash, in the changes that mds-recover missed",
	fsmpb.Doubt_ROLLED_BACK: "{was|were} rolled back in the changes that mds-recover missed. The last rollback that was followed by writes has been repeated",
	fsmpb.Doubt_FOUND:       "{was|were} found by mds-recover, without the name, settings or snapshots, and possibly with another size",
	fsmpb.Doubt_RESIZED:     "{has|have} an uncertain size after mds-recover",
	fsmpb.Doubt_COMPACTED:   "{reads|read} from a parent whose compaction mds-recover missed. Snapshots and clones that were deleted then may lack data",
	fsmpb.Doubt_FLATTENED:   "{was|were} being flattened in the changes that mds-recover missed, and the parent has been deleted",
	fsmpb.Doubt_MERGED:      "{is|are} affected by the deletion of snapshots that mds-recover missed. Those snapshots cannot be read",
	fsmpb.Doubt_IMPORTED:    "{was|were} completely imported or restored in the changes that mds-recover missed",
}

// inherited are the signs that also concern the volumes which read from a file.
var inherited = []fsmpb.Doubt_Sign{fsmpb.Doubt_VANISHED, fsmpb.Doubt_UNLINKED, fsmpb.Doubt_COMPACTED, fsmpb.Doubt_MERGED}

// changed returns the gravest sign of each volume that has one, for about limit volumes.
func changed(v *fsm.View, limit int) map[uint64]fsmpb.Doubt_Sign {
	review, gravest := fsm.ReviewOf(v), map[uint64]fsmpb.Doubt_Sign{}
	for _, file := range review.Changed() {
		if len(gravest) > limit {
			break
		}
		if v.Node(file) == nil {
			continue
		}
		for _, sign := range review.Signs(file) {
			volumes := []uint64{v.VolumeOf(file)}
			if slices.Contains(inherited, sign) {
				volumes = v.Dependents(file)
			}
			for _, id := range volumes {
				if have, listed := gravest[id]; (!listed || sign < have) && v.Node(id).GetDeleted() == 0 {
					gravest[id] = sign
				}
			}
		}
	}
	return gravest
}

// doubtful lists up to limit volumes: those with signs of change, other volumes, and small files.
func doubtful(v *fsm.View, limit int) (list []*metapb.ReviewReply_Volume, more bool) {
	review, signs := fsm.ReviewOf(v), changed(v, limit)
	for _, id := range slices.Sorted(maps.Keys(signs)) {
		list = append(list, &metapb.ReviewReply_Volume{Path: v.Path(id), Doubt: doubts[signs[id]], Changed: true})
	}
	visited := 0
	visit := func(small bool) func(uint64, *fsmpb.Node) bool {
		visited = 0
		return func(id uint64, n *fsmpb.Node) bool {
			if _, listed := signs[id]; !listed && review.Covers(id, n) && n.Link == "" && small == (n.Small != 0) {
				list = append(list, &metapb.ReviewReply_Volume{Path: v.Path(id), Doubt: unconfirmed})
			}
			visited++
			more = more || len(list) > limit || visited > 2*limit
			return !more
		}
	}
	if v.Each(fsm.Volumes, visit(false)); v.SmallFiles() > 0 && !more {
		v.Files(visit(true))
	}
	return list[:min(len(list), limit)], more
}

func condition(d *metapb.ReviewReply_Volume) health.Condition {
	c := health.Condition{Code: catalog.VolumeDoubtful, Severity: health.Warning, Kind: health.Volume, Object: strings.TrimPrefix(d.Path, "/"),
		What: d.Doubt, Advice: advice}
	if d.Changed {
		c.Severity = health.Degraded
	}
	switch d.Doubt {
	case doubts[fsmpb.Doubt_MIRRORED]:
		c.Advice = `if this site had taken over, run "pstorage mirror promote --force" before "pstorage accept-recovery", ` +
			"or the peer may overwrite the data"
	case doubts[fsmpb.Doubt_VANISHED]:
		c.Advice = "start any chunk server that stat does not list; if there is none, delete the volume{|s}, or restore {it|them} from a backup"
	}
	return c
}

// Conditions reports a pending review and its volumes. It is a health.Source.
func Conditions(v *fsm.View, add func(health.Condition)) {
	if !fsm.ReviewOf(v).Pending() {
		return
	}
	add(health.Condition{Code: catalog.RecoveryUnaccepted, Severity: health.Warning,
		What: "the result of mds-recover has not been accepted. Until then, no space is freed, and mirrors and rebalancing are paused"})
	list, more := doubtful(v, maxReported)
	for _, d := range list {
		c := condition(d)
		if more {
			c.What += fmt.Sprintf(". Not all doubtful volumes are counted; the total is at least %d", len(list))
		}
		add(c)
	}
}

// UnknownServers returns a source of conditions for the chunk servers that the metadata lacks.
func UnknownServers(r *sessions.Registry) health.Source {
	return func(_ *fsm.View, add func(health.Condition)) {
		for _, s := range r.Unknown() {
			add(health.Condition{Code: catalog.ChunkServerUnknown, Severity: health.Degraded, Kind: health.ChunkServer, Object: fmt.Sprint(s.ID),
				Host: s.Host, Since: s.Since,
				What: "{is|are} unknown to the recovered metadata, and cannot connect. Volumes may be missing or outdated"})
		}
	}
}

// SpaceAdvice says how to get free space.
func SpaceAdvice(v *fsm.View) string {
	if fsm.ReviewOf(v).Pending() {
		return `add chunk servers, or check the doubtful volumes and run "pstorage accept-recovery" so that deletions free space again`
	}
	return catalog.RoomScarce.Row().Remedy
}

// Complete adds the doubt to the conditions of a volume that Conditions has left out.
func Complete(v *fsm.View, path string, own health.List) health.List {
	review := fsm.ReviewOf(v)
	if !review.Pending() || slices.ContainsFunc(own, func(c health.Condition) bool { return c.Code == catalog.VolumeDoubtful }) {
		return own
	}
	if f, err := v.Lookup(path); err != nil || !review.Covers(f.ID, f.Node) {
		return own
	}
	return append(slices.Clone(own), condition(&metapb.ReviewReply_Volume{Path: path, Doubt: unconfirmed}))
}

// Desc describes the metric of Collect.
var Desc = prometheus.NewDesc("pstorage_mds_volume_doubtful", "1 for a volume that may be outdated after mds-recover.", []string{"volume"}, nil)

// Collect collects the metric.
func Collect(v *fsm.View, ch chan<- prometheus.Metric) {
	if !fsm.ReviewOf(v).Pending() {
		return
	}
	list, _ := doubtful(v, maxReported)
	paths := map[string]bool{} // deleted volumes can share a path
	for _, d := range list {
		paths[strings.ToValidUTF8(d.Path, "?")] = true
	}
	for path := range paths {
		ch <- prometheus.MustNewConstMetric(Desc, prometheus.GaugeValue, 1, path)
	}
}
