package nvme

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"

	"pstorage/internal/nqn"
	"pstorage/target/internal/san"
)

// idsPerGroup is the size of a portal group's range of controller IDs. A group is on one server, so
// the IDs of a subsystem are unique without any agreement.
const idsPerGroup = 1024

var errNoID = errors.New("the portal has too many controllers of the subsystem")

// subsystem is a subsystem that has controllers on this server. Server.mu guards it.
type subsystem struct {
	name        string
	info        *san.Target
	controllers map[uint16]*controller
	lastID      uint16

	isOwner bool            // this server may open its volumes
	role    context.Context // ends when isOwner changes
	endRole context.CancelFunc
}

// join adds a controller to the subsystem with this description. s.updating and s.mu are held.
func (s *Server) join(c *controller, info *san.Target) error {
	sub := s.subsystems[info.Name]
	if sub == nil {
		// A host refuses an ID that one of its reconnecting controllers had, as after a restart.
		sub = &subsystem{name: info.Name, info: info, controllers: map[uint16]*controller{}, lastID: rand.N[uint16](idsPerGroup)}
		sub.role, sub.endRole = context.WithCancel(context.Background())
		s.subsystems[sub.name] = sub
	}
	sub.apply(info)
	for range idsPerGroup {
		sub.lastID = (sub.lastID + 1) % idsPerGroup
		if id := (c.group-1)%nqn.MaxGroup*idsPerGroup + sub.lastID; id != 0 && sub.controllers[id] == nil {
			c.id, c.subsystem, sub.controllers[id] = id, sub, c
			return nil
		}
	}
	return errNoID
}

// leave removes a controller that has ended. s.mu is held.
func (s *Server) leave(c *controller) {
	sub := c.subsystem
	if delete(sub.controllers, c.id); len(sub.controllers) == 0 {
		delete(s.subsystems, sub.name)
		sub.endRole()
	}
	s.changed(sub)
}

func (sub *subsystem) apply(info *san.Target) {
	isSame := sub.isOwner == !info.Standby && sub.info.PresentsLike(info) && slices.Equal(sub.info.PortGroups(), info.PortGroups())
	sub.info = info
	sub.setRole(!info.Standby)
	for _, c := range sub.controllers {
		if !c.mayStay(info) {
			c.kill()
		} else if !isSame {
			c.follow()
		}
	}
}

func (sub *subsystem) setRole(isOwner bool) {
	if sub.isOwner != isOwner {
		sub.endRole()
		sub.isOwner = isOwner
		sub.role, sub.endRole = context.WithCancel(context.Background())
	}
}

// stateOf returns the ANA state of the controllers in a portal group.
func (sub *subsystem) stateOf(group uint16) uint32 {
	for _, g := range sub.info.PortGroups() {
		switch {
		case g.Tag != group || !sub.isOwner:
		case g.State == san.ActiveOptimized:
			return optimized
		case g.State == san.ActiveNonOptimized:
			return nonOptimized
		}
	}
	return inaccessible
}

// lunsFor returns a host's LUNs. They stay the same when the server's role changes.
func (sub *subsystem) lunsFor(who san.Principal) []san.LUN {
	luns := sub.info.LUNsFor(who)
	for i := range luns {
		luns[i].Standby = false
	}
	return luns
}

// uses reports whether a namespace that matches has its volume open, or is about to.
func (sub *subsystem) uses(matches func(*namespace) bool) bool {
	for _, c := range sub.controllers {
		for n := range c.live {
			if n.inUse && matches(n) {
				return true
			}
		}
	}
	return false
}

func (sub *subsystem) stop() {
	for _, c := range sub.controllers {
		c.stop()
	}
}

func (sub *subsystem) kill() {
	for _, c := range sub.controllers {
		c.kill()
	}
}
