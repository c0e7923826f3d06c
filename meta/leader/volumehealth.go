package leader

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/health"
	"pstorage/meta/placement"
	"pstorage/meta/sessions"
	"pstorage/meta/topology"
)

// maxConditions is the most conditions of volumes that are reported. Each Status sorts them.
const maxConditions = 10_000

// volumes reports the volumes on which requests wait, or which lack replicas, and the reason.
func (l *Leader) volumes(v *fsm.View, add func(health.Condition)) {
	s := l.surveyed(v)
	if s == nil {
		l.judgeVolumes(v, l.degradation(v), add)
		return
	}
	for _, c := range s.conditions {
		add(c)
	}
}

// judgeVolumes visits only the volumes that can have a condition.
func (l *Leader) judgeVolumes(v *fsm.View, degradation map[uint64]degradation, add func(health.Condition)) {
	v.Each(fsm.Limited, func(id uint64, n *fsmpb.Node) bool {
		l.quota(v, id, n.Quota, add)
		return true
	})
	j := &volumeJudge{v: v, places: l.newPlaces(v)}
	var found health.List
	j.add = func(c health.Condition) { found = append(found, c) }
	suspects := slices.Concat(slices.Collect(maps.Keys(degradation)), slices.Collect(v.IDs(fsm.Degraded)), slices.Collect(v.IDs(fsm.Held)))
	slices.Sort(suspects)
	for _, id := range slices.Compact(slices.Clone(suspects)) {
		if n := v.Node(id); n != nil {
			l.judgeVolume(j, id, n, degradation[id])
		}
	}
	if j.lacksPlaces() {
		limit := len(found) + maxConditions
		v.Each(fsm.Volumes, func(id uint64, n *fsmpb.Node) bool {
			if _, judged := slices.BinarySearch(suspects, id); !judged {
				l.judgeVolume(j, id, n, degradation[id])
			}
			return len(found) < limit
		})
	}
	for _, c := range gravest(found) {
		add(c)
	}
}

// gravest returns up to maxConditions of a list.
func gravest(all health.List) health.List {
	if len(all) > maxConditions {
		slices.SortStableFunc(all, func(a, b health.Condition) int { return cmp.Compare(b.Severity, a.Severity) })
	}
	return all[:min(len(all), maxConditions)]
}

func (l *Leader) judgeVolume(j *volumeJudge, id uint64, n *fsmpb.Node, a degradation) {
	j.name, j.policy = strings.TrimPrefix(j.v.Path(cmp.Or(n.ReplacedBy, id)), "/"), j.v.Policy(id, n)
	counts := j.v.CountsOf(id)
	if !j.copies(a.on(counts), a) && n.ReplacedBy == 0 && n.Small == 0 {
		j.newChunks(counts, n.Size)
	}
	l.users(j, id, n)
}

// lacksPlaces reports whether any policy in use needs more failure domains than there are.
func (j *volumeJudge) lacksPlaces() (lacks bool) {
	check := func(id uint64, n *fsmpb.Node) bool {
		policy := j.v.Policy(id, n)
		short, _ := j.places.short(policy, int(max(policy.Norm, policy.Min)))
		lacks = short != ""
		return !lacks
	}
	if check(fsm.Root, j.v.Node(fsm.Root)) {
		j.v.Each(fsm.Attributed, check)
	}
	return lacks
}

// users reports what the holder of a volume says of its waiting requests, or that the holder is
// silent.
func (l *Leader) users(j *volumeJudge, id uint64, n *fsmpb.Node) {
	c := health.Condition{Severity: health.Blocked, Kind: health.Volume, Object: j.name}
	if since, waits := l.waiting.since(id); waits {
		c.Code, c.Since, c.What = "no-room", since, "writes wait for room: too few chunk servers have some"
		c.Advice = "add chunk servers, or remove volumes or snapshots"
		j.add(c)
	}
	if since, awaited, waits := l.waiting.stalled(id); waits {
		c.Code, c.Since, c.What = "requests-wait", since, "requests wait"
		if len(awaited) > 0 {
			c.What += " for chunk servers " + numbers(awaited)
		}
		c.Advice = "the log of the front end on " + n.Holder.GetHost() + " says more"
		j.add(c)
	}
	if n.Holder != nil && !n.Clean && !yields(n.Holder) && l.leases.over(id) {
		c.Code, c.Severity, c.Since = "front-end-gone", health.Degraded, l.leases.lastContact(id)
		c.What = "the front end on " + n.Holder.Host + " had it open, and is not heard of: its users wait, if there are any"
		c.Advice = "start it there, or open the volume elsewhere; after mds.wd.takeover_tout nobody is waited for"
		j.add(c)
	}
}

// volumeJudge judges one volume after the other.
type volumeJudge struct {
	v      *fsm.View
	places places
	add    func(health.Condition)

	name   string
	policy fsm.Policy
}

func (j *volumeJudge) tell(code string, severity health.Severity, what, advice string) bool {
	j.add(health.Condition{Code: code, Severity: severity, Kind: health.Volume, Object: j.name, What: what, Advice: advice,
		Planned: advice == "" && severity == health.Degraded}) // the cluster is making the copies, and the cause was an event
	return true
}

// copies reports the state of the volume's worst chunks, if any lack replicas.
func (j *volumeJudge) copies(n fsm.Counts, a degradation) bool {
	missing, down := j.missing(a.awaited)
	short, remedy := j.places.short(j.policy, int(j.policy.Norm))
	switch {
	case a.lost > 0 && !down:
		return j.tell("chunks-offline", health.Failure, "parts cannot be read: no chunk server that is up has a good copy",
			"see the runbook (docs/troubleshooting/recovery.md)")
	case a.unverified > 0:
		return j.tell("chunks-offline", health.Failure, "chunks cannot be read or written: their replicas on running chunk servers were being written at a crash, "+
			"and must first be compared with those on chunk servers that are down"+missing,
			"start these chunk servers; if they are lost for good, drop them with rm-cs -f, which may lose writes that were not flushed")
	case a.lost > 0:
		return j.tell("chunks-offline", health.Failure,
			"parts cannot be read or written: all their good copies are on chunk servers that are away"+missing,
			"start these chunk servers; if they are lost for good, see the runbook (docs/troubleshooting/recovery.md)")
	case n.Unwritable > 0 && down:
		return j.tell("chunks-blocked", health.Blocked,
			fmt.Sprintf("writes to parts wait: fewer than %d copies are up; others are on chunk servers that are away%s",
				j.policy.Min, missing), "start these chunk servers")
	case n.Unwritable > 0 && short != "":
		return j.tell("chunks-blocked", health.Blocked, "writes to parts wait for copies: "+short, remedy)
	case n.Unwritable > 0:
		return j.tell("chunks-blocked", health.Blocked,
			fmt.Sprintf("writes to parts wait: there are fewer than %d copies, and they are being made", j.policy.Min), "")
	case n.Degraded > 0 && down:
		return j.tell("chunks-degraded", health.Degraded, "parts have fewer copies than wanted: others are on chunk servers that are away"+missing,
			"start these chunk servers, or wait: copies are made elsewhere when they have been away for mds.wd.offline_tout")
	case n.Degraded > 0 && short != "":
		return j.tell("chunks-degraded", health.Degraded, "parts have fewer copies than wanted: "+short, remedy)
	case n.Degraded > 0:
		return j.tell("chunks-degraded", health.Degraded, "parts have fewer copies than wanted, and they are being made", "")
	}
	return false
}

// hasUnverified reports whether a server that is up has a replica which was open when it crashed.
// Such a replica waits for the others (R6confirm).
func (l *Leader) hasUnverified(k fsm.ChunkKey, c *fsm.Chunk) bool {
	return slices.ContainsFunc(c.Insync, func(server uint32) bool {
		s := l.sessions.Get(server)
		return s != nil && (s.Health(k) == sessions.ProcessDied || s.Health(k) == sessions.MachineDied)
	})
}

// newChunks reports a volume that cannot get new chunks.
func (j *volumeJudge) newChunks(n fsm.Counts, size uint64) {
	if n.Chunks*j.policy.ChunkSize >= size {
		return
	}
	if short, remedy := j.places.short(j.policy, int(j.policy.Min)); short != "" {
		j.tell("placement", health.Blocked, "writes to new parts wait: "+short, remedy)
	} else if short, remedy := j.places.short(j.policy, int(j.policy.Norm)); short != "" {
		j.tell("placement", health.Degraded, "new parts get fewer copies than wanted: "+short, remedy)
	}
}

// missing names chunk servers that a volume waits for; down tells whether any of them may come
// back.
func (j *volumeJudge) missing(servers []uint32) (text string, down bool) {
	var names []string
	for _, id := range servers {
		if s := j.v.Server(id); s != nil && !s.Dropped {
			names = append(names, number(id))
		}
	}
	if len(names) == 0 {
		return "", false
	}
	return " (" + strings.Join(names, ", ") + ")", true
}

// places counts the failure domains that have chunk servers which are up.
type places struct {
	strict bool
	up     []placement.Candidate
	known  map[fsm.Policy]spread // volumes are many, and their attributes few
}

// spread is the failure domain in which replicas are kept apart, and how many there are of it.
type spread struct {
	domain string
	count  int
}

func (l *Leader) newPlaces(v *fsm.View) places {
	set := config.Parse(v.Config())
	fleet := l.sessions.Fleet(v, set)
	for id, s := range fleet {
		s.Active, s.Held = s.Active || l.sessions.MayComeBack(id), false
	}
	return places{set.StrictFailureDomain, fleet.Candidates(), map[fsm.Policy]spread{}}
}

// hasPlaces tells whether there are enough failure domains for a volume's default number of
// replicas.
func (l *Leader) hasPlaces(v *fsm.View) bool {
	root, err := v.File(fsm.Root)
	if err != nil {
		return false
	}
	short, _ := l.newPlaces(v).short(root.Policy, int(root.Policy.Min))
	return short == ""
}

// short describes a lack of failure domains, if there is one, and what the administrator can do.
func (p places) short(policy fsm.Policy, copies int) (what, advice string) {
	if _, known := p.known[policy]; !known {
		_, domain := placement.Replicas(p.up, policy, p.strict)
		p.known[policy] = spread{domain, placement.Places(p.up, domain)}
	}
	domain, n := p.known[policy].domain, p.known[policy].count
	if n >= copies {
		return "", ""
	}
	if domain == topology.Disk {
		return fmt.Sprintf("they need %d copies, each on another chunk server, and %d can take data",
			copies, n), "start or add chunk servers, or have fewer copies (set-attr replicas=NORM:MIN)"
	}
	what = fmt.Sprintf("they need %d copies, each on another %s, and chunk servers that can take data are on %d", copies, domain, n)
	advice = fmt.Sprintf("start or add chunk servers on another %s, or let copies be nearer to each other (set-attr failure-domain=%s)", domain, nearer(domain))
	if domain != topology.Host {
		advice += "; where a machine stands is read from /etc/pstorage/location"
	}
	return what, advice
}

// nearer returns the next smaller failure domain.
func nearer(domain string) string {
	return topology.Domains[max(slices.Index(topology.Domains, domain)-1, 0)]
}
