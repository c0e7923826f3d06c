package packing

import (
	"cmp"
	"math/bits"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/packpb"
)

// Status describes the packs of a volume, including those of its retired states. What it survives
// also depends on the files that it shares data with. The result is nil if the volume has nothing
// to do with packs.
func (e *Engine) Status(v *fsm.View, f *fsm.File) *packpb.Status {
	if f.Node.Directory || v.Count(fsm.Encoded) == 0 && v.Packs().Usage(0).Packs == 0 {
		return nil
	}
	out := &packpb.Status{Usage: &packpb.Usage{}}
	own, shared := v.Sources(f)
	for _, file := range own {
		e.addSpace(v, file, out)
		e.addSpare(v, file, out)
	}
	for _, file := range shared {
		e.addSpare(v, file, out)
	}
	if out.Spare == nil && out.Stranded == 0 && f.Policy.Scheme() == (packpb.Scheme{}) {
		return nil
	}
	for _, file := range slices.Concat(own, shared) {
		if o, found := e.auditor.overlaps()[file]; found {
			limitSpare(out, int32(o.survives))
		}
		if file == f.ID || v.CountsOf(file).Chunks == 0 {
			continue
		}
		if n := e.keeper.leader.UsableReplicas(v, file); n < f.Policy.Norm {
			limitSpare(out, int32(n)-1)
		}
	}
	return out
}

// Saved returns the raw space that the packs of one file save.
func (e *Engine) Saved(v *fsm.View, file uint64) int64 {
	out := &packpb.Status{Usage: &packpb.Usage{}}
	e.addSpace(v, file, out)
	return out.Saved
}

// Unpacking returns the raw space that will be used up when the files whose attributes no longer
// ask for packs are unpacked.
func (e *Engine) Unpacking(v *fsm.View) (growth uint64) {
	for _, file := range v.Packs().Files() {
		if v.Policy(file, v.Node(file)).Scheme() == (packpb.Scheme{}) {
			growth += uint64(max(0, e.Saved(v, file)))
		}
	}
	return growth
}

// addSpace adds the space and the progress of one file.
func (e *Engine) addSpace(v *fsm.View, file uint64, out *packpb.Status) {
	u, policy := v.Packs().Usage(file), v.Policy(file, v.Node(file))
	if u.Packs == 0 && policy.Scheme() == (packpb.Scheme{}) {
		return
	}
	out.Usage = &packpb.Usage{Packs: out.Usage.Packs + u.Packs, Data: out.Usage.Data + u.Data, Stored: out.Usage.Stored + u.Stored}
	e.converter.mu.Lock()
	defer e.converter.mu.Unlock()
	p := e.converter.progress[file]
	if p == nil || p.scheme != policy.Scheme() { // no walk has seen it like this
		p = &progress{replicas: uint64(policy.Norm), pending: v.CountsOf(file).Chunks}
	}
	p.addTo(out, u)
}

// addSpare accounts for the weakest pack of one file, and for its stranded packs.
func (e *Engine) addSpare(v *fsm.View, file uint64, out *packpb.Status) {
	u := v.Packs().Usage(file)
	out.Stranded, out.Recovering = out.Stranded+u.Stranded, out.Recovering+u.Recovering
	out.Obstacle = cmp.Or(e.converter.restoreObstacle(file, u), out.Obstacle)
	if u.Live() > 0 {
		e.keeper.describe(file, out)
		limitSpare(out, e.converter.paritiesOf(v, file).least())
	}
}

func limitSpare(out *packpb.Status, most int32) {
	if out.Spare == nil || most < *out.Spare {
		out.Spare = &most
	}
}

// parities is a set of numbers of parity shards.
type parities uint64

func (s *parities) add(packs []*packpb.Pack) {
	for _, p := range packs {
		if p.Live() {
			*s |= 1 << p.Identity.Parity
		}
	}
}

func (s parities) least() int32 { return int32(bits.TrailingZeros64(uint64(s))) }

// paritiesOf includes the parity of every pack of a file. It reads all of the file's chunks only if
// the last walk does not tell.
func (c *converter) paritiesOf(v *fsm.View, file uint64) (found parities) {
	if found = c.walkedParities(v, file); found != 0 {
		return found
	}
	v.Chunks(file, 0, func(index uint32, _ *fsm.Chunk) bool {
		found.add(v.Packs().Of(fsm.ChunkKey{File: file, Index: index}))
		return true
	})
	return found
}

// walkedParities is empty unless a walk has found packs in the file under its current scheme.
func (c *converter) walkedParities(v *fsm.View, file uint64) (found parities) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p, scheme := c.progress[file], v.Policy(file, v.Node(file)).Scheme()
	if p == nil || p.scheme != scheme || p.parities == 0 {
		return 0
	}
	if found = p.parities; scheme != (packpb.Scheme{}) && p.obstacle == "" { // packs may have been added since
		found |= 1 << scheme.Parity
	}
	for k := range c.active { // the walk has skipped these
		if k.File == file {
			found.add(v.Packs().Of(k))
		}
	}
	return found
}

func (p *progress) addTo(out *packpb.Status, u *packpb.Usage) {
	plain := p.replicas * (u.Data - min(p.dead, u.Data))
	out.Pending, out.Hot, out.Overwritten = out.Pending+p.pending, out.Hot+p.hot, out.Overwritten+p.own
	out.Saved, out.UnpackNeeds = out.Saved+int64(plain)-int64(u.Stored), out.UnpackNeeds+plain
	out.Obstacle = cmp.Or(out.Obstacle, p.stalled())
}

// stalled says why pending chunks are not converted. It is empty if nothing is in their way.
func (p *progress) stalled() string {
	switch {
	case p.pending == 0:
		return ""
	case p.crowded != nil:
		return p.crowded.Error()
	}
	return p.obstacle
}

func (k *keeper) describe(file uint64, out *packpb.Status) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if h, degraded := k.health[file]; degraded {
		out.Degraded += h.degraded
		limitSpare(out, int32(h.spare))
	}
}

// Total describes all packs. It returns nil if no volume has anything to do with packs.
func (e *Engine) Total(v *fsm.View) *packpb.Status {
	c := e.converter
	out := &packpb.Status{Usage: v.Packs().Usage(0), RebuiltShards: e.keeper.rebuilt.Load(), Reserved: sessions.OverwriteReserve(v)}
	out.Stranded, out.Recovering = out.Usage.Stranded, out.Usage.Recovering
	e.keeper.describe(0, out)
	c.mu.Lock()
	defer c.mu.Unlock()
	out.Packed, out.Repacked, out.Unpacked = c.totals.packed, c.totals.repacked, c.totals.unpacked
	if out.Usage.Packs+out.Packed+out.Unpacked == 0 && len(c.progress) == 0 {
		return nil
	}
	for file, p := range c.progress {
		p.addTo(out, v.Packs().Usage(file))
	}
	return out
}

var (
	packsDesc    = desc("packs", "Erasure-coded or compressed chunks.")
	degradedDesc = desc("packs_degraded", "Packs that lack a shard.")
	pendingDesc  = desc("packs_pending_chunks", "Chunks that are to be packed or unpacked.")
	bytesDesc    = desc("packs_bytes",
		"Data in packs, the space of their shards, the space saved, the reserve for overwrites, and the space that unpacking needs.", "kind")
	conversionsDesc = desc("packs_conversions_total", "Chunks converted since this leader began.", "kind")
	shardsDesc      = desc("packs_shards_rebuilt_total", "Shards rebuilt or moved since this leader began.")
	spareDesc       = desc("volume_spare_shards", "Further shards that every pack of a volume can lose.", "volume")
)

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("pstorage_mds_"+name, help, labels, nil)
}

// Describe describes the metrics.
func (e *Engine) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{packsDesc, degradedDesc, pendingDesc, bytesDesc, conversionsDesc, shardsDesc, spareDesc} {
		ch <- d
	}
}

// Collect collects the metrics.
func (e *Engine) Collect(v *fsm.View, ch chan<- prometheus.Metric) {
	s := cmp.Or(e.Total(v), &packpb.Status{Usage: &packpb.Usage{}})
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	gauge(packsDesc, float64(s.Usage.Packs))
	gauge(degradedDesc, float64(s.Degraded))
	gauge(pendingDesc, float64(s.Pending))
	for kind, bytes := range map[string]int64{"data": int64(s.Usage.Data), "stored": int64(s.Usage.Stored), "saved": s.Saved,
		"reserved": int64(s.Reserved), "unpack": int64(s.UnpackNeeds)} {
		gauge(bytesDesc, float64(bytes), kind)
	}
	for kind, n := range map[string]uint64{"packed": s.Packed, "repacked": s.Repacked, "unpacked": s.Unpacked} {
		ch <- prometheus.MustNewConstMetric(conversionsDesc, prometheus.CounterValue, float64(n), kind)
	}
	ch <- prometheus.MustNewConstMetric(shardsDesc, prometheus.CounterValue, float64(s.RebuiltShards))
	e.converter.mu.Lock()
	walked := e.converter.progress // its keys never change
	e.converter.mu.Unlock()
	for file := range walked {
		if f, err := v.File(file); err == nil && v.VolumeOf(file) == file && f.Node.Trash == nil {
			if status := e.Status(v, f); status != nil && status.Spare != nil {
				gauge(spareDesc, float64(*status.Spare), strings.ToValidUTF8(f.Path, "?"))
			}
		}
	}
}
