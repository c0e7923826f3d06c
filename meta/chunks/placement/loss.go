package placement

import (
	"cmp"
	"maps"
	"slices"

	"pstorage/meta/chunks/topology"
)

// Usage is the space of a chunk server.
type Usage struct {
	topology.Place
	Used, Free uint64
}

// Loss is what the permanent failure of one failure domain would take to rebuild.
type Loss struct {
	Place     topology.Place // one of its servers
	Needed    uint64         // bytes of its replicas
	Shortfall uint64         // bytes of these that fit nowhere else
}

// WorstLoss returns the failure domain of the kind lost that is the hardest to rebuild, if chunks
// have so many replicas in separate domains of the kind separated. It returns false if free space
// makes no difference, because no replica would survive or too few domains would remain.
//
// A domain can take no more than its free space, and no chunk of which it has a replica already.
func WorstLoss(servers []Usage, lost, separated string, replicas int) (worst Loss, found bool) {
	if replicas < 2 {
		return Loss{}, false
	}
	failing, targets := byDomain(servers, lost), byDomain(servers, separated)
	var raw uint64
	for _, s := range servers {
		raw += s.Used
	}
	data := (raw + uint64(replicas) - 1) / uint64(replicas)
	var allFits uint64
	fitsIn, targetsIn := map[string]uint64{}, map[string]int{}
	for _, t := range targets {
		fits := min(t.Free, data-min(data, t.Used))
		allFits += fits
		fitsIn[t.Domain(lost)] += fits
		targetsIn[t.Domain(lost)]++
	}
	for _, f := range failing {
		fits, remaining := allFits-fitsIn[f.Domain(lost)], len(targets)-targetsIn[f.Domain(lost)]
		loss := Loss{f.Place, f.Used, f.Used - min(f.Used, fits)}
		if remaining >= replicas && (!found || cmp.Or(cmp.Compare(loss.Shortfall, worst.Shortfall), cmp.Compare(loss.Needed, worst.Needed)) > 0) {
			worst, found = loss, true
		}
	}
	return worst, found
}

// byDomain sums up the servers of each failure domain, in the order of the domains' names.
func byDomain(servers []Usage, kind string) (sums []Usage) {
	named := map[string]Usage{}
	for _, s := range servers {
		sum := named[s.Domain(kind)]
		named[s.Domain(kind)] = Usage{s.Place, sum.Used + s.Used, sum.Free + s.Free}
	}
	for _, name := range slices.Sorted(maps.Keys(named)) {
		sums = append(sums, named[name])
	}
	return sums
}
