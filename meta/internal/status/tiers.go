package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/packpb"
)

// tierSurvey finds the volumes with data on another tier than their attributes specify. That takes
// a pass over the index of replicas, so requests use the last result. As with other surveys, a
// goroutine makes the pass in a large cluster.
type tierSurvey struct {
	mu      sync.Mutex
	found   health.List
	due     time.Time
	running bool
}

// Tiers reports the volumes that have data on the wrong tier.
func (m *Monitor) Tiers(v *fsm.View, add func(health.Condition)) {
	s := &m.tiers
	s.mu.Lock()
	_, _, n := v.Totals()
	switch {
	case s.running || time.Now().Before(s.due):
	case v.Count(fsm.Volumes) <= inlineVolumes && n.Chunks <= inlineChunks:
		s.found, s.due = judgeTiers(v, m.Sessions), time.Now().Add(surveyInterval)
	default:
		s.running = true
		go m.surveyTiers()
	}
	found := s.found
	s.mu.Unlock()
	for _, c := range found {
		add(c)
	}
}

func (m *Monitor) surveyTiers() {
	start, found := time.Now(), health.List(nil)
	_ = m.leader.View(func(v *fsm.View) error { found = judgeTiers(v, m.Sessions); return nil }) // else this leader is ending
	s := &m.tiers
	s.mu.Lock()
	defer s.mu.Unlock()
	s.found, s.running, s.due = found, false, start.Add(max(surveyInterval, time.Since(start)*surveyShare))
}

// tierSet has a bit for each tier.
type tierSet uint8

func only(tier uint32) tierSet { return 1 << tier }

func below(tier uint32) tierSet { return only(tier) - 1 }

// String returns a phrase such as "tiers 0, 2".
func (s tierSet) String() string {
	var names []string
	for tier := range uint32(fsm.Tiers) {
		if s&only(tier) != 0 {
			names = append(names, number(tier))
		}
	}
	return english.Names("tier", names, len(names))
}

// footprint is where the data of a file is.
type footprint struct {
	tiers  tierSet
	shards int // of its widest pack with a shard on the wrong tier
}

// tierJudge judges the volumes of one view.
type tierJudge struct {
	v        *fsm.View
	sessions *sessions.Registry
	fleet    balance.Fleet // with the space that moves may take
	present  tierSet       // the tiers that have chunk servers
	known    map[tierNeed]tierObstacle
}

func judgeTiers(v *fsm.View, live *sessions.Registry) (found health.List) {
	j := &tierJudge{v: v, sessions: live, fleet: live.Fleet(v, config.Parse(v.Config())).For(balance.Background), known: map[tierNeed]tierObstacle{}}
	for _, s := range v.Servers() {
		if !s.Dropped {
			j.present |= only(s.Tier)
		}
	}
	if !j.mayMismatch() {
		return nil
	}
	own, shared := j.misplaced()
	for _, volume := range slices.Sorted(maps.Keys(own)) {
		if policy, name, ok := j.describe(volume); ok {
			found = append(found, j.mismatch(name, policy, own[volume]))
		}
	}
	for _, volume := range slices.Sorted(maps.Keys(shared)) {
		if policy, name, ok := j.describe(volume); ok { // the parent may belong to another tenant, so it is not named
			found = append(found, health.Condition{Code: catalog.ParentSlower, Kind: health.Volume, Object: name,
				What: fmt.Sprintf("{reads|read} a parent's data from %v instead of tier %d", shared[volume], placement.TierOf(policy))})
		}
	}
	return gravest(found)
}

// wrong returns the tiers on which data with a policy should not be. Tier 0 is the default, which
// a cluster without such disks need not change.
func (j *tierJudge) wrong(p fsm.Policy) tierSet {
	want := placement.TierOf(p)
	if want == 0 && j.present&only(0) == 0 {
		return 0
	}
	return j.present &^ only(want)
}

// mayMismatch spares the pass over the replicas if no attribute excludes a tier that has servers.
func (j *tierJudge) mayMismatch() (may bool) {
	check := func(id uint64, n *fsmpb.Node) bool {
		may = j.wrong(j.v.Policy(id, n)) != 0
		return !may
	}
	if check(fsm.Root, j.v.Node(fsm.Root)) {
		j.v.Each(fsm.Attributed, check)
	}
	return may
}

// footprints returns where the replicas and shards of each file are.
func (j *tierJudge) footprints() map[uint64]footprint {
	all := map[uint64]footprint{}
	for _, s := range j.v.Servers() {
		if s.Dropped {
			continue
		}
		j.v.Replicas(s.Id, func(b *fsm.Block) bool {
			if packpb.IsShard(b.File) { // these come last
				return false
			}
			all[b.File] = footprint{tiers: all[b.File].tiers | only(s.Tier)}
			return true
		})
	}
	for p := range j.v.Packs().From(0) {
		file, tiers := p.Identity.File, tierSet(0)
		n := j.v.Node(file)
		if n == nil {
			continue
		}
		for _, id := range p.Servers() {
			if s := j.fleet[id]; s != nil && !s.Leaving {
				tiers |= only(s.Tier)
			}
		}
		f := all[file]
		if f.tiers |= tiers; tiers&j.wrong(j.v.Policy(file, n)) != 0 {
			f.shards = max(f.shards, len(p.Shards))
		}
		all[file] = f
	}
	return all
}

// misplaced returns, by volume, its own data that is on a wrong tier, and the slower tiers from
// which it reads the data of other volumes. A faster parent is a common design, and no fault.
func (j *tierJudge) misplaced() (own map[uint64]footprint, shared map[uint64]tierSet) {
	own, shared = map[uint64]footprint{}, map[uint64]tierSet{}
	for file, f := range j.footprints() {
		n := j.v.Node(file)
		if n == nil {
			continue
		}
		owner := cmp.Or(n.ReplacedBy, file)
		if wrong := f.tiers & j.wrong(j.v.Policy(file, n)); wrong != 0 {
			own[owner] = footprint{own[owner].tiers | wrong, max(own[owner].shards, f.shards)}
		}
		if len(n.Layers) < 2 { // it has no snapshot, and so no clone
			continue
		}
		for _, clone := range j.v.Dependents(file) {
			if slower := f.tiers & below(placement.TierOf(j.v.Policy(clone, j.v.Node(clone)))); clone != owner && slower != 0 {
				shared[clone] |= slower
			}
		}
	}
	return own, shared
}

// describe returns the policy and the name of a volume, unless it is deleted or in the trash.
func (j *tierJudge) describe(volume uint64) (policy fsm.Policy, name string, ok bool) {
	n := j.v.Node(volume)
	if n == nil || n.Trash != nil || n.Deleted != 0 {
		return policy, "", false
	}
	return j.v.Policy(volume, n), strings.TrimPrefix(j.v.Path(volume), "/"), true
}

func (j *tierJudge) mismatch(name string, p fsm.Policy, f footprint) health.Condition {
	need := tierNeed{tier: placement.TierOf(p), domain: p.Domain, pieces: max(int(p.Norm), f.shards), chunkSize: p.ChunkSize}
	o, known := j.known[need]
	if !known {
		o = j.obstacle(need)
		j.known[need] = o
	}
	return health.Condition{Code: catalog.TierMismatch, Kind: health.Volume, Object: name, Advice: o.advice, Cause: o.cause, Planned: o.passes,
		What: fmt.Sprintf("{has|have} data on %v instead of tier %d%s", f.tiers, need.tier, o.what)}
}

// tierNeed is what the data of a volume needs of a tier.
type tierNeed struct {
	tier      uint32
	domain    string
	pieces    int // replicas or shards, each in a failure domain of its own
	chunkSize uint64
}

// tierObstacle says why data is not on its tier yet.
type tierObstacle struct {
	what, advice string
	cause        health.Identity
	passes       bool // it needs no administrator, or its cause has a condition of its own
}

func (j *tierJudge) obstacle(need tierNeed) tierObstacle {
	var all, up, roomy []placement.Candidate
	var down []uint32
	for _, id := range slices.Sorted(maps.Keys(j.fleet)) {
		s, expected := j.fleet[id], j.sessions.MayComeBack(id)
		if s.Leaving || s.Tier != need.tier {
			continue
		}
		c := placement.Candidate{Place: s.Place}
		if all = append(all, c); !s.Active && !expected {
			down = append(down, id)
			continue
		}
		if up = append(up, c); expected || s.Free >= balance.RoomChunks*need.chunkSize {
			roomy = append(roomy, c)
		}
	}
	lacks := func(servers []placement.Candidate) bool { return placement.Places(servers, need.domain) < need.pieces }
	add := fmt.Sprintf(`with "pstorage disk add DEVICE --tier %d", or choose another tier with "pstorage set-attr VOLUME tier=N"`, need.tier)
	switch {
	case len(all) == 0:
		return tierObstacle{what: ", which has no chunk servers", advice: "add disks " + add}
	case lacks(all):
		unit, where := need.domain, "in more "+need.domain+"s "
		if unit == topology.Disk {
			unit, where = "chunk server", ""
		}
		return tierObstacle{advice: "add disks " + where + add,
			what: fmt.Sprintf(", which has only %s of the %d that the data needs", english.Count(placement.Places(all, need.domain), unit), need.pieces)}
	case lacks(up):
		return tierObstacle{what: ", which lacks " + serverNames(down), advice: "start " + serverNames(down) + ", or replace the failed disks",
			cause: Awaiting(down[0]), passes: true}
	case lacks(roomy):
		return tierObstacle{what: ", which has too little free space", advice: "free space on that tier, add disks " + add}
	}
	return tierObstacle{what: ". The data is moved in the background", advice: "wait until the move is complete", passes: true}
}
