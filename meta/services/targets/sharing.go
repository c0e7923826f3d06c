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
	return nil
}

// mayRegister fails if a target, with those that share its addresses, cannot change its host.
func (s *Service) mayRegister(now *current) error {
	all := []*fsmpb.Target{now.Target}
	err := s.leader.View(func(v *fsm.View) error {
		all = append(all, v.Peers(now.Target)...)
		return nil
	})
	for _, t := range all {
		if served, how := s.report(t.Host, t.Name); err == nil && !t.Enabled && how == alive && served != nil {
			err = notYet("target %s is being stopped on host %s", t.Name, now.node)
		}
	}
	return err
}
