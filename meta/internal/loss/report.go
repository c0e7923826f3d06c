package loss

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/scrubpb"
)

// maxReported bounds the volumes in the conditions and in the metrics.
const maxReported = 10_000

// damage is the sum of a volume's entries in the records.
type damage struct {
	blocks    uint64
	alarms    bool // not all of it is acknowledged
	uncounted bool // it may read further lost blocks
	current   bool
	snapshots []string
}

func (d damage) with(r *scrubpb.LostChunk_Reader) damage {
	if r.Blocks == 0 {
		d.uncounted = d.uncounted || !r.Acknowledged
		return d
	}
	d.blocks, d.alarms, d.current = d.blocks+r.Blocks, d.alarms || !r.Acknowledged, d.current || r.Current
	for _, name := range r.Snapshots {
		if len(d.snapshots) < maxSnapshots && !slices.Contains(d.snapshots, name) {
			d.snapshots = append(d.snapshots, name)
		}
	}
	return d
}

// summary has the damage of all volumes at one revision. It is replaced as a whole.
type summary struct {
	revision  fsm.LossRevision
	volumes   map[uint64]damage
	reported  []uint64 // those that alarm come first, and then the uncounted ones
	blocks    uint64
	uncounted int // records
}

func (t *Tracker) summarize(v *fsm.View) summary {
	t.mu.Lock()
	defer t.mu.Unlock()
	if table := v.LostChunks(); table.Revision() != t.summary.revision {
		t.summary = newSummary(table)
	}
	return t.summary
}

func newSummary(table fsm.LostChunks) summary {
	s := summary{revision: table.Revision(), volumes: map[uint64]damage{}}
	for _, record := range table.All() {
		if slices.ContainsFunc(record.Readers, func(r *scrubpb.LostChunk_Reader) bool { return r.Blocks == 0 }) {
			s.uncounted++
		}
		for _, r := range record.Readers {
			s.volumes[r.Volume], s.blocks = s.volumes[r.Volume].with(r), s.blocks+r.Blocks
		}
	}
	s.reported = slices.SortedFunc(maps.Keys(s.volumes), func(a, b uint64) int {
		return cmp.Or(cmp.Compare(s.volumes[a].rank(), s.volumes[b].rank()), cmp.Compare(a, b))
	})[:min(len(s.volumes), maxReported)]
	return s
}

func (d damage) rank() int { return slices.Index([]bool{d.alarms, d.uncounted, true}, true) }

// pathOf returns "" if the volume has been deleted since the last count.
func pathOf(v *fsm.View, volume uint64) string {
	if v.Node(volume) == nil {
		return ""
	}
	return v.Path(v.VolumeOf(volume))
}

// Blocks returns how many blocks are lost in a volume or its snapshots, acknowledged or not.
func (t *Tracker) Blocks(v *fsm.View, volume uint64) uint64 {
	return t.summarize(v).volumes[volume].blocks
}

// Total returns the sum of Blocks over all volumes.
func (t *Tracker) Total(v *fsm.View) uint64 { return t.summarize(v).blocks }

const orAccept = `, or accept the loss with "pstorage acknowledge-loss"`

// Conditions reports the losses that are not acknowledged, or not known yet. It is a health.Source.
func (t *Tracker) Conditions(v *fsm.View, add func(health.Condition)) {
	about := func(volume uint64, c health.Condition) {
		if c.Kind, c.Object = health.Volume, strings.TrimPrefix(pathOf(v, volume), "/"); c.Object != "" {
			add(c)
		}
	}
	s := t.summarize(v)
	for _, id := range s.reported {
		if d := s.volumes[id]; d.alarms && v.Node(id) != nil {
			about(id, d.condition(v.Packs().Recoverable(id), fsm.OutdatedOf(v).Restorable(id)))
		} else if d.uncounted {
			about(id, health.Condition{Code: catalog.LossSearch, Doubt: true, What: "{is|are} being checked for lost blocks"})
		}
	}
	if _, running := v.LostChunks().Search(); running {
		add(health.Condition{Code: catalog.LossSearch, Doubt: true,
			What: "all chunks are being checked for lost blocks that the metadata has no record of"})
	}
	suspect := func(volumes []uint64, c health.Condition) {
		for _, id := range volumes[:min(len(volumes), maxReported)] {
			if v.Node(id).GetTrash() == nil {
				about(id, c)
			}
		}
	}
	suspect(v.LostWrites().Files(), health.Condition{Code: catalog.WritesLost,
		What: "{is|are} possibly missing writes that were not flushed, because no replica is known to have kept them. " +
			"After the loss of a chunk server's journal or directory, or after recover-outdated, flushed ones may be missing too"})
	suspect(v.LostWrites().Torn(), health.Condition{Code: catalog.TornBlocksKept,
		What: "{has|have} blocks that failed their checksums after a crash. They were kept as interrupted writes, but may be corrupt"})
	suspect(v.LostWrites().Unrecorded(), health.Condition{Code: catalog.ChunksUnrecorded,
		What:   "{has|have} lost chunks of which mds-recover found only shards. Access is refused, because they would read as zeros or old data",
		Advice: "start any chunk server that stat does not list; if there is none, restore the data from a backup" + orAccept})
}

// CheckRecorded fails for a volume with unrecorded chunks. A client takes those for unwritten, so
// it cannot fail only their reads.
func CheckRecorded(v *fsm.View, file uint64) error {
	volume := v.VolumeOf(file)
	if !slices.Contains(v.LostWrites().Unrecorded(), volume) {
		return nil
	}
	return status.Errorf(codes.FailedPrecondition,
		"%s has lost chunks that would read as zeros or old data; restore it from a backup"+orAccept, v.Path(volume))
}

func (d damage) condition(recoverable, restorable bool) health.Condition {
	c := health.Condition{Code: catalog.BlocksLost,
		What:   "{has|have} lost data. Reads of the lost blocks fail until they are overwritten",
		Advice: "restore the data from a backup" + orAccept}
	if !d.current {
		c.What = "{has|have} lost data in snapshots only, including " + strings.Join(d.snapshots, ", ")
		c.Advice = "delete the damaged snapshots" + orAccept
	}
	if restorable {
		c.Advice = `continue with the older data of outdated replicas with "pstorage recover-outdated", ` + c.Advice
	}
	if recoverable {
		c.Advice = `recover the data as it was packed with "pstorage recover-packed", ` + c.Advice
	}
	return c
}

// Acknowledge ends the alarms for a volume, or for all volumes below a directory. It also cancels
// the recovery of their packs.
func (t *Tracker) Acknowledge(ctx context.Context, path string) (*scrubpb.AcknowledgeReply, error) {
	out, change := &scrubpb.AcknowledgeReply{}, &scrubpb.LossChange{}
	err := t.leader.View(func(v *fsm.View) error {
		f, err := v.Lookup(path)
		if err != nil {
			return err
		}
		s := t.summarize(v)
		for _, id := range s.acknowledgeable(v) {
			if v.VolumeOf(id) == f.ID || f.Node.Directory && strings.HasPrefix(pathOf(v, id), strings.TrimSuffix(f.Path, "/")+"/") {
				change.Acknowledge = append(change.Acknowledge, id)
				out.Volumes, out.Blocks = out.Volumes+1, out.Blocks+s.volumes[id].blocks
			}
		}
		return nil
	})
	if err == nil {
		_, err = t.leader.Propose(ctx, command(change))
	}
	return out, err
}

// acknowledgeable returns the volumes that an acknowledgment can affect, in ascending order.
func (s summary) acknowledgeable(v *fsm.View) []uint64 {
	volumes := slices.Concat(slices.Collect(maps.Keys(s.volumes)), v.LostWrites().Files(), v.LostWrites().Torn(), v.LostWrites().Unrecorded())
	for _, file := range v.Packs().Files() {
		if u := v.Packs().Usage(file); u.Recovering+u.Uncertain > 0 {
			volumes = append(volumes, v.Dependents(file)...)
		}
	}
	slices.Sort(volumes)
	return slices.Compact(volumes)
}

var blocksDesc = prometheus.NewDesc("pstorage_mds_volume_lost_blocks", "Blocks that are lost in a volume or its snapshots.",
	[]string{"volume", "acknowledged"}, nil)

// Describe describes the metrics.
func (t *Tracker) Describe(ch chan<- *prometheus.Desc) { ch <- blocksDesc }

// Collect collects the metrics.
func (t *Tracker) Collect(v *fsm.View, ch chan<- prometheus.Metric) {
	s, series := t.summarize(v), map[[2]string]uint64{} // deleted volumes can share a path
	for _, id := range s.reported {
		if d, path := s.volumes[id], pathOf(v, id); path != "" && d.blocks > 0 {
			series[[2]string{strings.ToValidUTF8(path, "?"), strconv.FormatBool(!d.alarms)}] += d.blocks
		}
	}
	for labels, blocks := range series {
		ch <- prometheus.MustNewConstMetric(blocksDesc, prometheus.GaugeValue, float64(blocks), labels[:]...)
	}
}
