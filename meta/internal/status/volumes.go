package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/chunks/recovery"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/review"
	"pstorage/meta/monitoring/health"
)

// maxConditions is the most conditions of volumes that are reported. Each Status sorts them.
const maxConditions = 10_000

// volumes reports the volumes on which requests wait, or which lack replicas, and the reason.
func (sv *surveyor) volumes(v *fsm.View, add func(health.Condition)) {
	s := sv.surveyed(v)
	if s == nil {
		sv.judgeVolumes(v, sv.chunkSurvey(v).degraded, add)
		return
	}
	sv.followServers(v, s)
	for _, c := range s.conditions {
		add(c)
	}
	seemsHealthy := !slices.ContainsFunc(s.conditions, func(c health.Condition) bool { return c.Severity > health.Warning })
	if seemsHealthy && (v.Count(fsm.Degraded) > 0 || sv.outdated(v, s)) {
		add(noSurvey.conditions[0])
	}
}

// judgeVolumes visits only the volumes that can have a condition.
func (sv *surveyor) judgeVolumes(v *fsm.View, degraded map[uint64]Degradation, add func(health.Condition)) {
	sv.leader.Limits(v, add)
	j := &volumeJudge{v: v, places: sv.newPlaces(v), sessions: sv.sessions, recovery: sv.leader.Recovery(), shortages: map[string]bool{}}
	j.gathering = isGathering(v, sv.sessions)
	var found health.List
	j.add = func(c health.Condition) { found = append(found, c) }
	suspects := slices.Concat(slices.Collect(maps.Keys(degraded)), slices.Collect(v.IDs(fsm.Degraded)), slices.Collect(v.IDs(fsm.Held)))
	slices.Sort(suspects)
	for _, id := range slices.Compact(slices.Clone(suspects)) {
		if n := v.Node(id); n != nil {
			sv.judgeVolume(j, id, n, degraded[id])
		}
	}
	if j.lacksPlaces() {
		limit := j.reported + maxConditions
		v.Each(fsm.Volumes, func(id uint64, n *fsmpb.Node) bool {
			if _, judged := slices.BinarySearch(suspects, id); !judged {
				sv.judgeVolume(j, id, n, degraded[id])
			}
			return j.reported < limit
		})
	}
	for _, id := range fsm.ClonesOfWeakerParents(v) {
		j.add(health.Condition{Code: catalog.ParentWeaker, Severity: health.Degraded, Kind: health.Volume, Object: strings.TrimPrefix(v.Path(id), "/"),
			What: "{shares|share} data with a parent whose attributes specify less redundancy"})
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

func (sv *surveyor) judgeVolume(j *volumeJudge, id uint64, n *fsmpb.Node, a Degradation) {
	j.name, j.policy = strings.TrimPrefix(j.v.Path(cmp.Or(n.ReplacedBy, id)), "/"), j.v.Policy(id, n)
	counts := j.v.CountsOf(id)
	j.file = id
	if !j.replicas(a.On(counts), a) && n.ReplacedBy == 0 && n.Trash == nil && n.Small == 0 {
		j.newChunks(counts, n.Size)
	}
	if !n.Copying && n.Trash == nil { // no user waits for those
		sv.users(j, id, n, a.lost > 0)
	}
}

// lacksPlaces reports whether any policy in use needs more failure domains than there are.
func (j *volumeJudge) lacksPlaces() (lacks bool) {
	check := func(id uint64, n *fsmpb.Node) bool {
		policy := j.v.Policy(id, n)
		lacks = j.places.shortage(policy, max(policy.Norm, policy.Min)) != nil
		return !lacks
	}
	if check(fsm.Root, j.v.Node(fsm.Root)) {
		j.v.Each(fsm.Attributed, check)
	}
	return lacks
}

// users reports the waiting requests of a volume's lease holder, or that the holder is unreachable.
func (sv *surveyor) users(j *volumeJudge, id uint64, n *fsmpb.Node, offline bool) {
	if since, waits := sv.waiting.since(id); waits {
		j.report(health.Condition{Code: catalog.NoRoom, Severity: health.Blocked, Since: since, Host: n.Holder.GetHost(),
			What: "{has|have} writes that are waiting for free space", Advice: review.SpaceAdvice(j.v)})
	}
	if since, awaited, waits := sv.waiting.stalled(id); waits {
		c := health.Condition{Code: catalog.RequestsWait, Severity: health.Blocked, Since: since,
			What: "{has|have} stalled requests", Advice: "check the log of the front end on " + n.Holder.GetHost()}
		if awaited = j.withoutDropped(awaited); len(awaited) > 0 {
			c.What, c.Cause = c.What+" that are waiting for "+serverNames(awaited), Awaiting(awaited[0])
		}
		j.report(c)
	}
	switch renewed, lapsed := sv.leader.Lapsed(id, n); {
	case n.Clean, lapsed && offline: // no front end can release an offline volume
	case lapsed:
		j.report(health.Condition{Code: catalog.FrontEndGone, Severity: health.Degraded, Since: renewed,
			What: "{was|were} open when the front end on " + n.Holder.Host + " stopped responding. Any connected clients are waiting",
			Advice: "start the front end if it is down and reconnect the clients, or open the volume{|s} on another host. " +
				"The cluster stops waiting soon after the front end restarts, or else after " + english.Duration(config.Parse(j.v.Config()).TakeOverAfter)})
	case !sv.leader.LeaseOver(id, n) && !sv.leader.Contacted(id, n):
		j.report(health.Condition{Code: catalog.LeaderChanged, Severity: health.Warning, Doubt: true,
			What: "{is|are} open in a front end that has not yet reconnected after a change of the metadata leader"})
	}
}

// volumeJudge judges one volume after the other.
type volumeJudge struct {
	v         *fsm.View
	places    places
	sessions  *sessions.Registry
	recovery  Recovery
	add       func(health.Condition)
	reported  int
	shortages map[string]bool // already reported for the whole cluster
	gathering bool            // a new leader does not know yet which chunk servers are up

	file   uint64
	name   string
	policy fsm.Policy
}

// report adds a condition of the current volume.
func (j *volumeJudge) report(c health.Condition) {
	c.Kind, c.Object = health.Volume, j.name
	j.reported++
	j.add(c)
}

var seeRecovery = "see " + catalog.ChunksOffline.Row().RunbookPath()

// replicas reports the state of the volume's worst chunks, if any lack replicas.
func (j *volumeJudge) replicas(n fsm.Counts, a Degradation) bool {
	down := j.withoutDropped(a.awaited)
	var c health.Condition
	switch {
	case a.lost > 0:
		c = j.offlineChunks(a, j.stopped(down))
	case n.Unwritable > 0:
		c = j.lacking(down, health.Condition{Code: catalog.ChunksBlocked, Severity: health.Blocked,
			What: fmt.Sprintf("{has|have} chunks with fewer than %d replicas, which blocks writes to them", j.policy.Min)})
	case n.Degraded > 0:
		c = j.lacking(down, health.Condition{Code: catalog.ChunksDegraded, Severity: health.Degraded,
			What: fmt.Sprintf("{has|have} chunks with fewer than %d replicas", j.policy.Norm)})
	default:
		return false
	}
	if len(down) > 0 {
		c.Cause = Awaiting(down[0])
	}
	j.report(c)
	j.reportClones(c)
	return true
}

func (j *volumeJudge) withoutDropped(servers []uint32) []uint32 {
	return slices.DeleteFunc(slices.Clone(servers), func(id uint32) bool {
		s := j.v.Server(id)
		return s == nil || s.Dropped
	})
}

// stopped returns the unusable servers without those that are running but excluded.
func (j *volumeJudge) stopped(unusable []uint32) []uint32 {
	broken := brokenPaths(j.sessions, j.v, j.file)
	return slices.DeleteFunc(slices.Clone(unusable), func(id uint32) bool { return broken.Has(id) || j.sessions.Get(id) != nil && j.sessions.Held(id) })
}

// reportClones passes a lack of replicas on to the clones of the current file. It does not name the
// parent, which may belong to another tenant.
func (j *volumeJudge) reportClones(c health.Condition) {
	c.Kind, c.What = health.Volume, "{depends|depend} on a parent with chunks that cannot be read"
	if c.Severity != health.Failure { // clones do not write to their parent, so they are not blocked
		c.Code, c.Severity, c.What = catalog.ChunksDegraded, health.Degraded, "{depends|depend} on a parent that is missing replicas"
	}
	for _, volume := range j.v.Dependents(j.file) {
		if n := j.v.Node(volume); volume != j.v.VolumeOf(j.file) && n.GetTrash() == nil && n.GetDeleted() == 0 {
			c.Object = strings.TrimPrefix(j.v.Path(volume), "/")
			j.add(c)
		}
	}
}

// offlineChunks describes chunks that no chunk server can serve.
func (j *volumeJudge) offlineChunks(a Degradation, down []uint32) health.Condition {
	c := health.Condition{Code: catalog.ChunksOffline, Severity: health.Failure, What: "{has|have} chunks that cannot be written or fully read. "}
	switch {
	case len(down) == 0 && len(a.awaited) > 0:
		c.What += "All chunk servers with a valid replica were dropped"
		c.Advice = `wait until the chunks are recreated, or run "pstorage disk add" if no chunk server has space. Then ` + seeRecovery
	case len(down) == 0:
		c.What += "No running chunk server has a valid replica"
		c.Advice = `check the disks. If one has failed permanently, "pstorage disk remove ID --lose-data" on its host gives up its chunks, but first ` + seeRecovery
	case a.unverified > 0:
		c.What += "The available replicas were being written during a crash, and wait for those on " + serverNames(down)
		c.Advice = "start " + serverNames(down) + `, or continue now with "pstorage acknowledge-loss --continue VOLUME", which may lose `
		switch wait, brief := j.recovery.BriefWait(j.v, j.file); {
		case j.recovery.Unproven(j.file):
			c.What += " without a time limit, because no available replica is known to have a valid copy of every block"
			c.Advice += "the invalid blocks and unflushed writes"
		case brief:
			c.What += " for about " + english.Duration(wait) + " if all blocks prove valid"
			c.Advice = "wait, or start " + serverNames(down)
		default:
			c.What += " for at most " + english.Duration(config.Parse(j.v.Config()).OfflineAfter) + " if all blocks prove valid"
			c.Advice += "unflushed writes"
		}
	default:
		c.What += "Valid replicas can remain only on " + serverNames(down)
		c.Advice = "start " + serverNames(down) + `. If a disk is permanently lost, "pstorage disk remove ID --lose-data" on its host gives up its chunks ` +
			`("pstorage rm-cs -f ID" if the host is lost too), but first ` + seeRecovery
	}
	return c
}

// lacking adds to a condition why replicas are missing, and what to do about it.
func (j *volumeJudge) lacking(down []uint32, c health.Condition) health.Condition {
	short, broken := j.places.shortage(j.policy, j.policy.Norm), brokenPaths(j.sessions, j.v, j.file)
	stuck := j.places.under(j.policy).notFull < int(j.policy.Norm)
	setback, failing := j.recovery.Setback(j.v, j.file)
	if failing {
		c.Obstacle = describeSetback(setback)
	} else if stuck {
		c.Obstacle = "Too few chunk servers are available to rebuild the missing replicas"
	}
	switch {
	case failing:
		c.What += ". " + c.Obstacle
		c.Advice = "check the disks of these chunk servers and the network between them. The log of the metadata leader has the errors"
	case len(down) > 0 && c.Severity == health.Degraded && !slices.ContainsFunc(down, func(id uint32) bool { return !broken.Has(id) }):
		c.What += ". The missing replicas are on " + serverNames(down) + ", which the front end cannot reach"
		c.Advice = "check the network between these hosts. After " + english.Duration(config.Parse(j.v.Config()).OfflineAfter) +
			" without a path, the replicas are rebuilt on other chunk servers"
	case len(down) > 0:
		c.What += ". The missing replicas are on " + serverNames(down)
		c.Advice = "check the disk and the network of " + serverNames(down) + english.Agree(len(down), ", and restart {it|them} to end the exclusion")
		if stopped := j.stopped(down); len(stopped) > 0 {
			c.Advice = "start " + serverNames(stopped)
		}
	case short != nil:
		c.What, c.Advice, c.Cause = c.What+" because "+short.String(), short.Advice(), short.cause
	case stuck:
		c.What += ". Replicas that need a full chunk server cannot be rebuilt"
		c.Advice = "add chunk servers, or free space on those that are full"
	case c.Severity == health.Degraded && j.isRebuildPaused():
		c.What += ". " + rebuildPaused
	default:
		if !j.gathering {
			c.What += ". The missing replicas are being rebuilt"
		}
		c.Planned = c.Severity == health.Degraded // the cause was an event already
	}
	if c.Severity == health.Blocked && j.places.under(j.policy).notFull < int(j.policy.Min) { // no rebuild can end the wait
		c.Advice += `. To write with less redundancy, lower the minimum with "pstorage set-attr VOLUME replicas=NORM:MIN"`
	}
	return c
}

func describeSetback(s recovery.Setback) string {
	text := "The rebuild keeps failing on " + serverNames(s.Targets)
	if len(s.Sources) > 0 {
		text += english.Agree(len(s.Targets), ", which {copies|copy} from ") + serverNames(s.Sources)
	}
	return text
}

// hasUnverified reports whether a server that is up has a replica which was open when it crashed.
// Such a replica waits for the others (R6confirm), but can become the source without them.
func (sv *surveyor) hasUnverified(k fsm.ChunkKey, c *fsm.Chunk) bool {
	return slices.ContainsFunc(c.Insync, func(server uint32) bool {
		s := sv.sessions.Get(server)
		if s == nil {
			return false
		}
		crash := s.Crash(k)
		return crash.MayBeCleared() && crash.Cause != sessions.Outdated
	})
}

// newChunks reports a volume whose new chunks cannot get all their replicas. If the volume's own
// attributes are not to blame, the shortage is reported once for the cluster: its data is intact,
// and hundreds of such volumes would hide the degraded ones.
func (j *volumeJudge) newChunks(n fsm.Counts, size uint64) {
	short := j.places.shortage(j.policy, max(j.policy.Norm, j.policy.Min))
	if short == nil || n.Chunks*j.policy.ChunkSize >= size {
		return
	}
	c := health.Condition{Code: catalog.Placement, Severity: health.Degraded, Advice: short.Advice(), Cause: short.cause,
		What: fmt.Sprintf("%s, so new data gets %d of %d replicas", short, short.Have, j.policy.Norm)}
	switch {
	case short.Have < int(j.policy.Min):
		c.Severity = health.Blocked
		c.What = fmt.Sprintf("{is|are} blocked from allocating new chunks: %s, and the minimum is %s", short, english.Count(j.policy.Min, "replica"))
		j.report(c)
	case !short.general:
		j.report(c)
	default:
		if j.reported++; !j.shortages[c.What] {
			j.shortages[c.What] = true
			j.add(c)
		}
	}
}

// serverNames names chunk servers in a sentence.
func serverNames(ids []uint32) string {
	return english.Agree(len(ids), "chunk server{|s} ") + Numbers(ids)
}
