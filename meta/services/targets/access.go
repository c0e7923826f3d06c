package targets

import (
	"slices"
	"strings"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/targetpb"
)

// nobody is the only entry of a list of initiators that admits none, because an empty list admits
// all. It is not a valid iSCSI name, and equals iscsi.NoInitiator.
const nobody = "none"

// editInitiators adds names to a target's list of initiators and removes others. Removing the last
// one never opens the target to all.
func editInitiators(t *fsmpb.Target, add, remove []string) error {
	if len(add)+len(remove) == 0 {
		return nil
	}
	if len(t.Initiators) == 0 {
		return refused("target %s allows all initiators; set the list of allowed initiators first", t.Name)
	}
	t.Initiators = slices.DeleteFunc(slices.Concat(t.Initiators, add), func(name string) bool {
		return name == nobody || hasName(remove, name)
	})
	if len(t.Initiators) == 0 {
		t.Initiators = []string{nobody}
	}
	return nil
}

func hasName(initiators []string, name string) bool {
	return slices.ContainsFunc(initiators, func(other string) bool { return strings.EqualFold(other, name) })
}

// enforced returns the newest revision of a target whose removed initiators and LUNs can no longer
// write, according to its node.
func (s *Service) enforced(t *fsmpb.Target, status targetpb.Target_Status) uint64 {
	if status == targetpb.Target_STOPPED || status == targetpb.Target_UNREGISTERED {
		return t.Revision
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.nodes[t.Host]
	if n == nil {
		return 0
	}
	return n.enforced[t.Name]
}
