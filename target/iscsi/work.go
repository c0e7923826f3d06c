package iscsi

import (
	"context"
	"slices"
)

// unitHost is the scsi.Host of a unit. The unit's LU may have work that no session waits for, and
// the volume stays open meanwhile. Such work ends only if the server shuts down, or has no target
// with the volume any more. The next LU of the volume continues it.
type unitHost struct {
	srv  *Server
	unit *unit
}

// BeginBackground implements scsi.Host.
func (h unitHost) BeginBackground() bool {
	s, u := h.srv, h.unit
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || u.refs == 0 || u.halted {
		return false
	}
	u.refs++
	s.working[u] = make(chan struct{})
	return true
}

// EndBackground implements scsi.Host.
func (h unitHost) EndBackground(failed bool) {
	s, u := h.srv, h.unit
	if failed {
		u.each((*path).lose)
		s.retireUnit(u)
	}
	s.releaseUnit(u)
	defer s.cfg.Watch(u.target)
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.working[u])
	delete(s.working, u)
}

// retireUnit makes the next user of the unit's volume open it again.
func (s *Server) retireUnit(u *unit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.units[u.volume] == u {
		delete(s.units, u.volume)
	}
}

// halt ends the background work of units. They then close, unless sessions use them, and the next
// user of the volume opens it again. halt does not wait for that, as a device may hang.
func (s *Server) halt(match func(volume string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for u := range s.working {
		if match(u.volume) {
			u.halted = true
			u.lu.Halt()
			if s.units[u.volume] == u {
				delete(s.units, u.volume)
			}
		}
	}
}

// awaitHalted returns when the halted units of matching volumes have ended their work, or when ctx
// ends.
func (s *Server) awaitHalted(ctx context.Context, match func(volume string) bool) error {
	s.mu.Lock()
	var rests []<-chan struct{}
	for u, rest := range s.working {
		if u.halted && match(u.volume) {
			rests = append(rests, rest)
		}
	}
	s.mu.Unlock()
	for _, rest := range rests {
		select {
		case <-rest:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// haltUnserved ends background work on volumes that no target has any more.
func (s *Server) haltUnserved(ctx context.Context) error {
	s.mu.Lock()
	idle := len(s.working) == 0
	s.mu.Unlock()
	if idle {
		return nil
	}
	list, err := s.cfg.Targets.List(ctx)
	if err != nil {
		return err
	}
	s.halt(func(volume string) bool {
		return !slices.ContainsFunc(list, func(t TargetInfo) bool { return t.Presents(volume) })
	})
	return nil
}
