package targets

import (
	"fmt"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// A node that does not announce SyncRequest.any_volume cannot serve kept LUNs, fail over with a
// shared address, or end the sessions of removed initiators. The leader refuses such changes for a
// node that it knows to be older. A node that turns out to be older later is not given the targets
// with kept LUNs.

func hasKeptLun(t *fsmpb.Target) bool { return slices.ContainsFunc(t.Luns, (*fsmpb.Lun).GetKept) }

// isOlder reports whether a host's last report came from an older node that may still be running.
func (s *Service) isOlder(host string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.nodes[host]
	return n != nil && !n.left && !n.anyVolume
}

func tooOld(node, feature string) string {
	return fmt.Sprintf("targetd on host %s is too old to %s; upgrade it", node, feature)
}

// Features of newer nodes, for tooOld.
const (
	serveKept   = "serve an existing volume as a LUN"
	share       = "serve targets that share an address"
	endSessions = "remove an initiator from a running target"
)

// supports refuses a feature on a host that runs an older node. node is the host's name.
func (s *Service) supports(host, node, feature string) error {
	if host == "" {
		return nil
	}
	if _, how := s.report(host, ""); how == unknown {
		return notYet("host %s has not reported its version yet", node)
	}
	if s.isOlder(host) {
		return refused("%s", tooOld(node, feature))
	}
	return nil
}
