package loss

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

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
	current   bool
	snapshots []string
}

func (d damage) with(r *scrubpb.LostChunk_Reader) damage {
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
	revision fsm.LossRevision
	volumes  map[uint64]damage
	reported []uint64 // those that alarm come first
	blocks   uint64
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
		for _, r := range record.Readers {
			s.volumes[r.Volume], s.blocks = s.volumes[r.Volume].with(r), s.blocks+r.Blocks
		}
	}
	byAlarm := map[bool][]uint64{}
	for _, id := range slices.Sorted(maps.Keys(s.volumes)) {
		alarms := s.volumes[id].alarms
		byAlarm[alarms] = append(byAlarm[alarms], id)
	}
	s.reported = append(byAlarm[true], byAlarm[false]...)[:min(len(s.volumes), maxReported)]
	return s
}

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

// Conditions reports the losses that are not acknowledged. It is a health.Source.
func (t *Tracker) Conditions(v *fsm.View, add func(health.Condition)) {
	const orAccept = `, or accept the loss with "pstorage acknowledge-loss"`
	s := t.summarize(v)
	for _, id := range s.reported {
		d := s.volumes[id]
		if !d.alarms {
			return
		}
		c := health.Condition{Code: "blocks-lost", Severity: health.Failure, Kind: health.Volume, Object: strings.TrimPrefix(pathOf(v, id), "/"),
			What:   "{has|have} lost data. Reads of the lost blocks fail until they are overwritten",
			Advice: "restore the data from a backup" + orAccept}
		if !d.current {
			c.What = "{has|have} lost data in snapshots only, including " + strings.Join(d.snapshots, ", ")
			c.Advice = "delete the damaged snapshots" + orAccept
		}
		if c.Object != "" && v.Packs().Recoverable(id) {
			c.Advice = `recover the data as it was packed with "pstorage recover-packed", ` + c.Advice
		}
		if c.Object != "" {
			add(c)
		}
	}
}

// Acknowledge ends the alarm for a volume, or for all volumes below a directory.
func (t *Tracker) Acknowledge(ctx context.Context, path string) (*scrubpb.AcknowledgeReply, error) {
	out, change := &scrubpb.AcknowledgeReply{}, &scrubpb.LossChange{}
	err := t.leader.View(func(v *fsm.View) error {
		f, err := v.Lookup(path)
		if err != nil {
			return err
		}
		for id, d := range t.summarize(v).volumes {
			if v.VolumeOf(id) == f.ID || f.Node.Directory && strings.HasPrefix(pathOf(v, id), strings.TrimSuffix(f.Path, "/")+"/") {
				change.Acknowledge = append(change.Acknowledge, id)
				out.Volumes, out.Blocks = out.Volumes+1, out.Blocks+d.blocks
			}
		}
		return nil
	})
	if err == nil {
		slices.Sort(change.Acknowledge)
		_, err = t.leader.Propose(ctx, command(change))
	}
	return out, err
}

var blocksDesc = prometheus.NewDesc("pstorage_mds_volume_lost_blocks", "Blocks that are lost in a volume or its snapshots.",
	[]string{"volume", "acknowledged"}, nil)

// Describe describes the metrics.
func (t *Tracker) Describe(ch chan<- *prometheus.Desc) { ch <- blocksDesc }

// Collect collects the metrics.
func (t *Tracker) Collect(v *fsm.View, ch chan<- prometheus.Metric) {
	s, series := t.summarize(v), map[[2]string]uint64{} // deleted volumes can share a path
	for _, id := range s.reported {
		if d, path := s.volumes[id], pathOf(v, id); path != "" {
			series[[2]string{strings.ToValidUTF8(path, "?"), strconv.FormatBool(!d.alarms)}] += d.blocks
		}
	}
	for labels, blocks := range series {
		ch <- prometheus.MustNewConstMetric(blocksDesc, prometheus.GaugeValue, float64(blocks), labels[:]...)
	}
}
