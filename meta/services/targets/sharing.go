package targets

import (
	"cmp"
	"context"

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
	return s.supports(host, share)
}

// mayServe fails if a host is too old for a target, or for one that shares its addresses. It
// returns all of those targets.
func (s *Service) mayServe(now *current, host string) (all []*fsmpb.Target, err error) {
	err = s.leader.View(func(v *fsm.View) (err error) {
		all = append([]*fsmpb.Target{now.Target}, v.Peers(now.Target)...)
		if len(now.Shared) > 0 {
			err = s.checkFeature(v, host, share)
		}
		for _, t := range all {
			err = cmp.Or(err, s.checkFeature(v, host, neededBy(v, t)))
		}
		return err
	})
	return all, err
}

// mayRegister fails if a target, with those that share its addresses, cannot change to a host.
func (s *Service) mayRegister(now *current, host string) error {
	all, err := s.mayServe(now, host)
	for _, t := range all {
		if served, how := s.report(t.Host, t.Name); err == nil && !t.Enabled && how == alive && served != nil {
			err = notYet("target %s is being stopped on host %s", t.Name, now.node)
		}
	}
	return err
}

// mayTake refuses the forced stop that begins a move if the caller is too old for the target. The
// request has no field for that purpose, because an older host also has an older command. A caller
// that cannot be identified may stop the target, as may one that names no host.
func (s *Service) mayTake(ctx context.Context, now *current, by caller) error {
	if host, err := s.registers(ctx, by); err == nil && host != "" && host != now.Host {
		all, err := s.mayServe(now, host)
		return cmp.Or(err, s.checkLastVersion(host, all))
	}
	return nil
}

// checkLastVersion fails if a host whose node is down was too old for a target when it last ran.
func (s *Service) checkLastVersion(host string, targets []*fsmpb.Target) error {
	if _, how := s.report(host, ""); how == alive {
		return nil
	}
	return s.leader.View(func(v *fsm.View) error {
		for _, t := range targets {
			if f := neededBy(v, t); f.wasMissingOn(v.Host(host)) {
				return refused("%s and start it", tooOld(s.nameOf(v, host), f))
			}
		}
		return nil
	})
}
