package targets

import (
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
)

// mayShare fails if a target that is new, or has new addresses, would share them on a host that
// cannot serve it.
func (s *Service) mayShare(t *fsmpb.Target) error {
	var host, node string
	var unapproved bool
	err := s.leader.View(func(v *fsm.View) error {
		if _, err := v.Checked(t); err != nil {
			return err
		}
		if peers := v.Peers(t); len(peers) > 0 {
			host, node = peers[0].Host, s.nameOf(v, peers[0].Host)
			unapproved = v.ServingNode(host).GetSettings().GetUnapproved()
		}
		return nil
	})
	if err != nil {
		return err
	}
	if unapproved && host != t.Host && t.Account != "" {
		return refused("the address is served by host %s, which is not approved for CHAP secrets", node)
	}
	return s.supports(host, node, share)
}

// mayRegister fails if a target, with those that share its addresses, cannot change to a host.
func (s *Service) mayRegister(now *current, host string) error {
	all := []*fsmpb.Target{now.Target}
	var node string
	var needs []feature
	err := s.leader.View(func(v *fsm.View) error {
		all, node = append(all, v.Peers(now.Target)...), s.nameOf(v, host)
		for _, t := range all {
			needs = append(needs, neededBy(v, t))
		}
		return nil
	})
	if err == nil && len(now.Shared) > 0 {
		err = s.supports(host, node, share)
	}
	for i, t := range all {
		if err == nil {
			err = s.supports(host, node, needs[i])
		}
		if served, how := s.report(t.Host, t.Name); err == nil && !t.Enabled && how == alive && served != nil {
			err = notYet("target %s is being stopped on host %s", t.Name, now.node)
		}
	}
	return err
}
