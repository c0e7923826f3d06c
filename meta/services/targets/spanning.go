package targets

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
)

// resolvePortals replaces the host names in a target's new portals by identities, and completes
// their groups. A stopped target whose host has no portal is registered on the first portal's host.
func (s *Service) resolvePortals(t *fsmpb.Target, before []*fsmpb.Portal) error {
	fsm.CompletePortals(t)
	if !slices.ContainsFunc(t.Portals, func(p *fsmpb.Portal) bool { return p.Host != "" }) {
		return nil
	}
	assignGroups(t.Portals, before)
	return s.leader.View(func(v *fsm.View) error {
		for _, p := range t.Portals {
			h := cmp.Or(v.Host(p.Host), v.HostNamed(p.Host))
			switch {
			case p.Host == "":
				return invalid("portal %.60s: either all portals or none must name a host", p.Address)
			case h == nil:
				return refused("portal %.60s: host %.60q is unknown; start targetd there, and use the name that pstorage host-id shows", p.Address, p.Host)
			}
			p.Host = h.Id
		}
		switch {
		case slices.Contains(fsm.HostsOf(t), t.Host):
		case t.Enabled:
			return refused("target %s runs on host %s, which would have no portal; move the target first", t.Name, s.nameOf(v, t.Host))
		default:
			t.Host = t.Portals[0].Host
		}
		return nil
	})
}

// assignGroups gives each portal without a group its previous one, or else a new one. Initiators
// and reservations identify a path by its group.
func assignGroups(portals, before []*fsmpb.Portal) {
	var last uint32
	for _, p := range slices.Concat(portals, before) {
		last = max(last, p.Group)
	}
	for _, p := range portals {
		switch i := slices.IndexFunc(before, func(q *fsmpb.Portal) bool { return q.Address == p.Address }); {
		case p.Group != 0:
		case i >= 0:
			p.Group = before[i].Group
		default:
			last++
			p.Group = last
		}
	}
}

// keepsPaths reports whether a change only adds and removes portals of a target that spans hosts,
// which is possible while it runs.
func keepsPaths(now, next *fsmpb.Target) bool {
	for _, p := range now.Portals {
		for _, q := range next.Portals {
			if p.Address == q.Address && !proto.Equal(p, q) || p.Group == q.Group && p.Host != q.Host {
				return false
			}
		}
	}
	return fsm.Spans(now) && fsm.Spans(next) && now.Host == next.Host
}

// lacksApproval reports whether a host must not serve a target's standby paths because of secrets.
func lacksApproval(v *fsm.View, t *fsmpb.Target, host string) bool {
	return host != t.Host && len(fsm.AccountsOf(t)) > 0 && v.ServingNode(host).GetSettings().GetUnapproved()
}

// relayAddress returns where a node accepts the commands of standby paths. s.mu is held.
func (s *Service) relayAddress(host string) string {
	if n := s.nodes[host]; n != nil {
		return n.relayAddress
	}
	return ""
}

// relayAddresses returns the relay addresses of the owners, by target.
func (s *Service) relayAddresses(targets []*fsmpb.Target) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[string]string{}
	for _, t := range targets {
		if fsm.Spans(t) {
			all[t.Name] = s.relayAddress(t.Host)
		}
	}
	return all
}
