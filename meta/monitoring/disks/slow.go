package disks

import (
	"slices"
	"strings"
	"time"

	"pstorage/meta/metapb"
)

// A disk is an outlier if its transfers take much longer than those of its equals, although it has
// not much more to do. A disk that has more to do, as during a rebuild, takes longer by right.
const (
	slowerBy    = 5                     // times the median latency
	slowLatency = 10 * time.Millisecond // below this nobody suffers
	busierBy    = 2                     // times the median of transfers, or of bytes
	// fewestEquals is how many busy disks it takes, the slow one included, to tell which is the odd
	// one.
	fewestEquals = 3
	// fewestTransfers, per second, make an average that means something.
	fewestTransfers = 1
	// lasting is how long a disk has to be an outlier to be called slow, and how long it then has to
	// be none. It is longer than the span of the averages, so that one stall does not count.
	lasting = time.Minute
	// recovering is how long a disk stays slow if there is too little load to compare it.
	recovering = time.Hour
)

// lag is the record of a disk that is an outlier, or was one lately.
type lag struct {
	first, last    time.Time     // when it was seen to be one
	normal         time.Time     // since when it is seen to be none; zero: it is not
	latency, usual time.Duration // its own and the median, when it was one last
}

func (l *lag) slow() bool { return l != nil && l.last.Sub(l.first) >= lasting }

// class is what equal disks have in common.
type class struct {
	model    string
	capacity uint64
	uses     string
}

func classOf(d *metapb.Disk) class {
	var kinds []string
	for _, u := range d.Uses {
		kinds = append(kinds, u.Kind)
	}
	// A metadata server adds little to a disk that has chunks, too.
	if kinds = slices.Compact(kinds); len(kinds) > 1 {
		kinds = slices.DeleteFunc(kinds, func(kind string) bool { return kind == "metadata" })
	}
	return class{d.Model, d.Capacity, strings.Join(kinds, " ")}
}

// compare looks for outliers, and marks the slow disks in r.merged. r.mu is held.
func (r *Registry) compare(now time.Time) {
	classes := map[class][]*metapb.Disk{}
	for _, d := range r.merged {
		if len(d.Uses) > 0 && d.Traffic.GetTransfers() >= fewestTransfers {
			classes[classOf(d)] = append(classes[classOf(d)], d)
		}
	}
	before := r.slow
	r.slow = map[place]*lag{}
	for _, d := range r.merged {
		if l := before[place{d.Host, d.Name}]; l.slow() && now.Sub(l.last) < recovering && len(d.Uses) > 0 {
			r.slow[place{d.Host, d.Name}] = l
		}
	}
	for _, equals := range classes {
		if len(equals) < fewestEquals {
			continue
		}
		usual := median(equals)
		for _, d := range equals {
			r.observe(now, d, usual, before[place{d.Host, d.Name}])
		}
	}
	for _, d := range r.merged {
		d.Slow = r.slow[place{d.Host, d.Name}].slow()
	}
}

// observe notes how a disk compares with its equals now. l is its record so far; nil: it has none.
func (r *Registry) observe(now time.Time, d *metapb.Disk, usual *metapb.DiskTraffic, l *lag) {
	at, t := place{d.Host, d.Name}, d.Traffic
	switch {
	case outlier(t, usual):
		if l == nil {
			l = &lag{first: now}
		}
		l.last, l.normal, l.latency, l.usual = now, time.Time{}, latency(t), latency(usual)
		r.slow[at] = l
	case !l.slow():
	case l.normal.IsZero():
		l.normal = now
	case now.Sub(l.normal) >= lasting:
		delete(r.slow, at)
	}
}

func outlier(t, usual *metapb.DiskTraffic) bool {
	return latency(t) >= max(slowLatency, slowerBy*latency(usual)) && t.Transfers <= busierBy*usual.Transfers && t.Bytes <= busierBy*usual.Bytes
}

func latency(t *metapb.DiskTraffic) time.Duration {
	return time.Duration(t.LatencyUs) * time.Microsecond
}

// median returns that of each figure.
func median(equals []*metapb.Disk) *metapb.DiskTraffic {
	of := func(figure func(*metapb.DiskTraffic) float64) float64 {
		all := make([]float64, len(equals))
		for i, d := range equals {
			all[i] = figure(d.Traffic)
		}
		slices.Sort(all)
		return all[len(all)/2]
	}
	return &metapb.DiskTraffic{
		LatencyUs: uint32(of(func(t *metapb.DiskTraffic) float64 { return float64(t.LatencyUs) })),
		Transfers: float32(of(func(t *metapb.DiskTraffic) float64 { return float64(t.Transfers) })),
		Bytes:     uint64(of(func(t *metapb.DiskTraffic) float64 { return float64(t.Bytes) })),
	}
}
