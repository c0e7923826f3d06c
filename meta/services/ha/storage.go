package ha

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/internal/status"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/services/ha/decide"
)

const (
	// stallTimeout is how long a request must wait before its resource may move. A client has dropped
	// unreachable replicas by then, if it can continue without them.
	stallTimeout = 5 * time.Second
	// stallGap is for how long a stall may go unreported and still continue. A request that is sent
	// again, to another replica, is reported only when it has waited another 2 s.
	stallGap = 4 * time.Second
	// reachSettleTime is how long a node must report the same result of its probes. Nodes notice the
	// start and the end of a common outage less than that apart.
	reachSettleTime = 2500 * time.Millisecond
	// maxProbed limits how many chunk servers are probed for each reason.
	maxProbed = 16
)

// storage tells a node that is cut off from the chunk servers from an outage that affects all
// nodes. The complaints of clients cannot do that, because an idle node has none. So all nodes
// probe the same servers while the I/O of any resource is stalled.
type storage struct {
	stalls  map[string]stall  // by resource
	up      map[uint32]string // the addresses of the chunk servers that are up
	probed  []string          // sorted
	reaches map[route]reach
}

type stall struct {
	age      time.Duration // as last reported; 0: it is no longer reported
	earlier  time.Duration // of the stalls that it continues
	lastSeen time.Time
	awaited  []string // addresses of chunk servers; empty for one that is down
}

// route leads from a node to a chunk server.
type route struct {
	from *session
	to   string
}

type reach struct {
	works bool
	since time.Time
}

func (s *storage) isStalled(resource string) bool {
	x := s.stalls[resource]
	return x.age > 0 && x.earlier+x.age >= stallTimeout
}

// noteStalls records the current stalls, and joins them with those that they continue.
func (s *storage) noteStalls(current map[string]stall) {
	for name, last := range s.stalls {
		if time.Since(last.lastSeen) >= stallGap {
			continue
		}
		next, reported := current[name]
		if !reported {
			next.lastSeen, next.awaited = last.lastSeen, last.awaited
		}
		if next.earlier = last.earlier; next.age < last.age {
			next.earlier += last.age
		}
		current[name] = next
	}
	s.stalls = current
}

// resourceStalls combines, for each resource, the stalls of the files that its node holds.
func resourceStalls(v *fsm.View, files map[uint64]status.Stall, up map[uint32]string, nodes map[string]*fsmpb.ServingNode,
	resources map[string]*fsmpb.Resource) map[string]stall {
	if len(files) == 0 {
		return map[string]stall{}
	}
	stalls, using := map[string]stall{}, fsm.ResourcesUsing(v)
	for id, reported := range files {
		f, err := v.File(id)
		if err != nil || f.Node.Holder == nil {
			continue
		}
		for _, name := range using(f) {
			a := nodes[resources[name].GetNode()].GetAttendance()
			if bytes.Equal(a.GetClient(), f.Node.Holder.Id) && a.GetIncarnation() == f.Node.Holder.Incarnation {
				awaited := stalls[name].awaited
				for _, server := range reported.Awaited {
					awaited = append(awaited, up[server])
				}
				stalls[name] = stall{age: max(stalls[name].age, reported.Age), lastSeen: time.Now(), awaited: awaited}
			}
		}
	}
	return stalls
}

// serversToProbe returns the chunk servers that stalled requests wait for, and a sample of all, by
// which nodes are compared. It keeps those that a node misses, so that the fault is still reported
// after the resources have left.
func (s *storage) serversToProbe() []string {
	var awaited, missed []string
	for _, stall := range s.stalls {
		awaited = append(awaited, stall.awaited...)
	}
	for route, r := range s.reaches {
		if !r.works {
			missed = append(missed, route.to)
		}
	}
	if len(s.stalls) == 0 && len(missed) == 0 {
		return nil
	}
	up := slices.Sorted(maps.Values(s.up))
	servers := slices.Concat(firstAmong(up, awaited), firstAmong(up, missed))
	if len(s.stalls) > 0 {
		for part := range slices.Chunk(up, max(1, (len(up)+maxProbed-1)/maxProbed)) {
			servers = append(servers, part[0])
		}
	}
	slices.Sort(servers)
	return slices.Compact(servers)
}

// firstAmong returns the first maxProbed servers that are wanted. It sorts wanted.
func firstAmong(servers, wanted []string) (first []string) {
	slices.Sort(wanted)
	for _, server := range servers {
		if _, is := slices.BinarySearch(wanted, server); is && len(first) < maxProbed {
			first = append(first, server)
		}
	}
	return first
}

// watchStorage records since when each probe has had the same result, and chooses the next probes.
// s.mu is held.
func (s *Service) watchStorage() {
	reaches := map[route]reach{}
	for _, server := range s.storage.probed {
		for id, x := range s.sessions {
			works, reported := x.report.GetReached()[server]
			if !reported || s.life(id) != decide.Alive {
				continue
			}
			r, known := s.storage.reaches[route{x, server}]
			if !known || r.works != works {
				r = reach{works, time.Now()}
			}
			reaches[route{x, server}] = r
		}
	}
	s.storage.reaches = reaches
	s.storage.probed = s.storage.serversToProbe()
}

// settledReach returns the results that a node's heartbeats have confirmed for long enough.
func (s *storage) settledReach(x *session) (reached, missed []string) {
	for _, server := range s.probed {
		switch r, known := s.reaches[route{x, server}]; {
		case !known || x.lastSeen.Sub(r.since) < reachSettleTime:
		case r.works:
			reached = append(reached, server)
		default:
			missed = append(missed, server)
		}
	}
	return reached, missed
}

// evictions returns, by client ID, the resources that cut-off nodes are stopping. Without its lease
// a volume closes at once, instead of waiting for requests and flushes to time out. s.mu is held.
func (s *Service) evictions() map[string][]string {
	byClient := map[string][]string{}
	for name, m := range s.moves {
		if x := s.sessions[m.from]; m.stalled && x != nil && x.serving(name).GetState() == hapb.Serving_STOPPING {
			byClient[string(x.hello.Client)] = append(byClient[string(x.hello.Client)], name)
		}
	}
	return byClient
}

// leavingCutOffNodes returns the resources that are moving because their I/O is stalled. s.mu is
// held.
func (s *Service) leavingCutOffNodes() (resources []string) {
	for name, m := range s.moves {
		if m.stalled {
			resources = append(resources, name)
		}
	}
	return resources
}

// nodesWithoutStorage reports the nodes that miss chunk servers which other nodes reach. s.mu is
// held.
func (s *Service) nodesWithoutStorage(add func(health.Condition)) {
	answers := map[string]bool{}
	for _, x := range s.sessions {
		reached, _ := s.storage.settledReach(x)
		for _, server := range reached {
			answers[server] = true
		}
	}
	for id, x := range s.sessions {
		_, missed := s.storage.settledReach(x)
		if missed = slices.DeleteFunc(missed, func(server string) bool { return !answers[server] }); len(missed) > 0 {
			add(health.Condition{Code: catalog.HANodeIsolated, Kind: health.Host, Object: s.nameOf(id),
				What:   "cannot send data to " + english.Names("chunk server", missed, len(missed)),
				Advice: "check the routes, the firewall and the MTU between the hosts"})
		}
	}
}
