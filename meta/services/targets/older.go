package targets

import (
	"fmt"
	"slices"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/targetpb"
)

// The leader refuses a change that needs a feature on a node that it knows to be older. A node that
// turns out to be older later is not given the targets that it would serve wrongly.

// feature is something that only newer nodes can do.
type feature struct {
	since targetpb.Features
	what  string
}

var (
	serveKept   = feature{targetpb.AnyVolume, "serve an existing volume as a LUN"}
	share       = feature{targetpb.AnyVolume, "serve targets that share an address"}
	endSessions = feature{targetpb.AnyVolume, "remove an initiator from a running target"}
	maskLuns    = feature{targetpb.SAN, "control the access to single LUNs"}
	spanHosts   = feature{targetpb.SAN, "serve a target with paths through several hosts"}
)

// neededBy returns the newest feature without which a node must not be given a target.
func neededBy(t *fsmpb.Target) feature {
	switch {
	case fsm.Spans(t):
		return spanHosts
	case fsm.MasksLuns(t):
		return maskLuns
	case slices.ContainsFunc(t.Luns, (*fsmpb.Lun).GetKept):
		return serveKept
	}
	return feature{}
}

// lacks reports whether a host's last report came from an older node that may still be running.
func (s *Service) lacks(host string, f feature) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.nodes[host]
	return n != nil && !n.left && n.features < f.since
}

func tooOld(node string, f feature) string {
	return fmt.Sprintf("targetd on host %s is too old to %s; upgrade it", node, f.what)
}

// supports refuses a feature on a host that runs an older node. node is the host's name.
func (s *Service) supports(host, node string, f feature) error {
	if host == "" || f.since == 0 {
		return nil
	}
	if _, how := s.report(host, ""); how == unknown {
		return notYet("host %s has not reported its version yet", node)
	}
	if s.lacks(host, f) {
		return refused("%s", tooOld(node, f))
	}
	return nil
}
