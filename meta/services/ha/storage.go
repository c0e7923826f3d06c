package ha

import (
	"bytes"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/services/ha/decide"
)

const (
	// stallTimeout is how long a request must wait before its resource may move. A client has dropped
	// unreachable replicas by then, if it can continue without them.
	stallTimeout = 5 * time.Second
	// reachSettleTime is how long a node must report the same result of its probes. Nodes notice the
	// start and the end of a common outage less than that apart.
	reachSettleTime = 2500 * time.Millisecond
	// maxProbed limits how many chunk servers each node probes.
	maxProbed = 16
)

// storage tells a node that is cut off from the chunk servers from an outage that affects all
// nodes. The complaints of clients cannot do that, because an idle node has none. So all nodes
// probe the same servers while the I/O of any resource is stalled.
type storage struct {
	stalls  map[string]time.Duration // by resource
	servers []string                 // to probe
	reaches map[*session]reach
}

type reach struct {
	is    decide.Reach
	since time.Time
}

// resourceStalls returns the longest stall of each resource, among the files that its node holds.
func resourceStalls(v *fsm.View, files map[uint64]time.Duration, nodes map[string]*fsmpb.ServingNode,
	resources map[string]*fsmpb.Resource) map[string]time.Duration {
	if len(files) == 0 {
		return nil
	}
	stalls, using := map[string]time.Duration{}, fsm.ResourcesUsing(v)
	for id, stall := range files {
		f, err := v.File(id)
		if err != nil || f.Node.Holder == nil {
			continue
		}
		for _, name := range using(f) {
			a := nodes[resources[name].GetNode()].GetAttendance()
			if bytes.Equal(a.GetClient(), f.Node.Holder.Id) && a.GetIncarnation() == f.Node.Holder.Incarnation {
				stalls[name] = max(stalls[name], stall)
			}
		}
	}
	return stalls
}

// serversToProbe returns an even sample of the chunk servers, or none if nothing is stalled.
func (s *Service) serversToProbe(stalls map[string]time.Duration) []string {
	if len(stalls) == 0 {
		return nil
	}
	all := s.leader.ServerPerHost()
	sample := make([]string, min(len(all), maxProbed))
	for i := range sample {
		sample[i] = all[i*len(all)/len(sample)]
	}
	return sample
}

// watchStorage records since when each node has reported the same reach. s.mu is held.
func (s *Service) watchStorage() {
	reaches := map[*session]reach{}
	for _, x := range s.sessions {
		r := s.storage.reaches[x]
		if is := reachOf(s.storage.servers, x.report.GetReached()); is != r.is {
			r = reach{is, time.Now()}
		}
		reaches[x] = r
	}
	s.storage.reaches = reaches
}

// settledReach returns the reach that a node's heartbeats have confirmed for long enough.
func (s *storage) settledReach(x *session) decide.Reach {
	if r := s.reaches[x]; x.lastSeen.Sub(r.since) >= reachSettleTime {
		return r.is
	}
	return decide.Uncertain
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

func reachOf(servers []string, reached map[string]bool) decide.Reach {
	failed := 0
	for _, address := range servers {
		if ok, probed := reached[address]; !probed {
			return decide.Uncertain
		} else if !ok {
			failed++
		}
	}
	switch {
	case 2*failed > len(servers):
		return decide.CutOff
	case failed == 0 && len(servers) > 0:
		return decide.ReachesAll
	}
	return decide.Uncertain
}
