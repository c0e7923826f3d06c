package iscsi

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"pstorage/target/scsi"
)

// target is a target that at least one session uses.
type target struct {
	srv      *Server
	name     string
	spelling string // its name as initiators are told
	info     atomic.Pointer[TargetInfo]
	refs     int           // guarded by Server.mu
	gone     chan struct{} // closed when no session uses it any more

	updating sync.Mutex // held to look the target up and apply the result; taken before all other locks

	mu       sync.Mutex
	sessions map[*session]struct{}
}

// useTarget returns the target that info describes. Each call is paired with one of releaseTarget.
func (s *Server) useTarget(info *TargetInfo) *target {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.targets[info.Name]
	if t == nil {
		t = &target{srv: s, name: info.Name, spelling: info.Spelled(), gone: make(chan struct{}), sessions: map[*session]struct{}{}}
		t.info.Store(info)
		s.targets[info.Name] = t
	}
	t.refs++
	return t
}

func (s *Server) releaseTarget(t *target) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.refs--; t.refs == 0 {
		delete(s.targets, t.name)
		close(t.gone)
	}
}

// targetInUse returns a target that sessions are logged in to, or nil.
func (s *Server) targetInUse(name string) *target {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.targets[name]
}

// join adds a session and returns the sessions that it replaces: those between the same initiator
// port and target port.
func (t *target) join(x *session) (old []*session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for o := range t.sessions {
		if x.replaces(o) {
			old = append(old, o)
		}
	}
	t.sessions[x] = struct{}{}
	t.srv.cfg.Watch(t.name)
	return old
}

func (t *target) leave(x *session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.sessions, x)
	if !x.mayStay(t.info.Load()) {
		t.srv.cfg.Watch(t.name)
	}
}

// replaces reports whether two sessions of a target are between the same ports, so that the newer
// one replaces the other.
func (s *session) replaces(o *session) bool { return s != o && s.port == o.port && s.tag == o.tag }

func (t *target) each(f func(*session)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for x := range t.sessions {
		f(x)
	}
}

// units returns the logical units that the target's sessions use.
func (t *target) units() map[*unit]bool {
	all := map[*unit]bool{}
	t.each(func(x *session) {
		x.mu.Lock()
		defer x.mu.Unlock()
		for _, p := range x.paths {
			if e := p.openLUN.Load(); e != nil {
				all[e.unit] = true
			}
		}
	})
	return all
}

// Groups implements scsi.PortGroups.
func (t *target) Groups() []scsi.PortGroup { return t.info.Load().PortGroups() }

// Changed applies the changes of a target. Its sessions get the new LUNs and lose those that were
// removed. Initiators are told about changed LUNs and about changed states of port groups. If the
// target was removed, its sessions end once they have finished their commands. The sessions of
// initiators that are no longer allowed end at once. A change of accounts ends no session.
func (s *Server) Changed(ctx context.Context, name string) error {
	info, err := s.cfg.Targets.Lookup(ctx, name)
	switch {
	case err == nil:
		name = info.Name
	case !missing(err):
		return err
	}
	if t := s.targetInUse(name); t != nil {
		err = t.refresh(ctx)
	}
	if err != nil && !missing(err) {
		return err
	}
	return s.haltUnserved(ctx)
}

// refresh looks the target up and applies the result. It holds a lock for both, so that an older
// result never replaces a newer one.
func (t *target) refresh(ctx context.Context) error {
	t.updating.Lock()
	defer t.updating.Unlock()
	info, err := t.srv.cfg.Targets.Lookup(ctx, t.name)
	switch {
	case missing(err):
		t.each((*session).stopGently)
	case err == nil:
		t.change(&info)
	}
	return err
}

func (t *target) change(info *TargetInfo) {
	old := t.info.Swap(info)
	t.expel(info)
	if !slices.Equal(old.PortGroups(), info.PortGroups()) {
		for u := range t.units() {
			u.lu.AccessChanged(t.spelling, info.PortGroups())
		}
	}
	if !old.PresentsLike(info) {
		t.each(func(x *session) {
			x.relist.Store(true)
			x.wake()
		})
	}
}

// updateLUNs gives the session the LUNs that its target has now, and new paths to those whose
// device is lost. Only the reader calls it.
func (s *session) updateLUNs() {
	for _, p := range s.paths {
		if p.lost.Load() {
			p.retire()
		}
	}
	s.mu.Lock()
	info := s.target.info.Load() // under mu, so that Enforced sees every path to a removed LUN
	next, changed := s.nextPaths(info)
	var gone []*path
	for n, p := range s.paths {
		if next[n] != p {
			gone = append(gone, p)
		}
	}
	s.paths = next
	s.lunsUsed = 0
	for _, p := range next {
		p.used = false
	}
	s.mu.Unlock()
	for _, p := range next {
		if e := p.openLUN.Load(); e != nil && changed {
			e.nexus.LUNsChanged()
		}
	}
	for _, p := range gone {
		p.leave()
		if p.lost.Load() { // the lost device fails the commands under way, and the initiator gets their answers
			s.mu.Lock()
			p.leaving = true
			s.closeUnused(p)
			s.mu.Unlock()
			continue
		}
		s.abortPath(p, func() { go s.closePath(p) })
	}
}

// nextPaths returns the session's paths under a description, and whether its list of LUNs changes.
// Called with mu held.
func (s *session) nextPaths(info *TargetInfo) (next map[int]*path, changed bool) {
	luns, switched := info.LUNsFor(s.who), s.role.standby != info.Standby
	s.role.change(info.Standby, s.lastStamped)
	next, changed = make(map[int]*path, len(luns)), len(luns) != len(s.paths)
	for _, l := range luns {
		p := s.paths[l.Number]
		same := p != nil && p.lun == l
		if changed = changed || !same && !switched; !same || p.lost.Load() {
			p = s.newPath(l, nil, switched && info.Standby)
		}
		next[l.Number] = p
	}
	return next, changed
}

// closeUnused closes a path that is leaving once no task uses it. Called with mu held.
func (s *session) closeUnused(p *path) {
	if p.leaving && p.inUse == 0 {
		p.leaving = false
		go s.closePath(p)
	}
}

// closePath closes a path that is no longer in the list. The session's end waits for it.
func (s *session) closePath(p *path) {
	p.close()
	p.release()
	s.mu.Lock()
	delete(s.unclosed, p)
	s.mu.Unlock()
	close(p.closed)
	if l, sees := s.target.info.Load().LUNFor(s.who, p.lun.Number); !sees || l != p.lun {
		s.srv.cfg.Watch(s.target.name)
	}
	s.ways.Done()
}
