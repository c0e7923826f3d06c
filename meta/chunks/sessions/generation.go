package sessions

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
)

// A chunk server's folder may exist twice (a cloned machine, a restored backup), or may have been
// set back in time. The leader finds the right one by its generation: the folder that was admitted
// last has the token of that start, and its last change is no earlier than the last one that the
// leader heard of. A copy that was taken before misses one or the other, whether the original is up
// or not. A copy that was taken since looks the same at first. The leader admits it only when the
// original is silent; if both are up, the original takes a new token.
//
// A chunk server changes its folder before it reports anything that it has done for clients, and
// reports the time of the change (Heartbeat.writes, Heartbeat.changed). So a copy that misses a
// write or a flush from before the last heartbeat has an earlier change than the leader has heard
// of. The leader commits these times for its successors (meta/leader/generations.go).

// order compares a process's folder with the one that was admitted last.
type order int

const (
	current order = iota // the process that was admitted last, or none was yet
	later                // another start of that folder, or of a complete copy that was taken since
	earlier              // a copy that misses something
)

// compare compares the generation that a process sends with that of the folder admitted last.
func compare(last *fsmpb.Generation, now *metapb.Generation) order {
	switch {
	case last == nil:
		return current
	case now == nil: // a version that cannot open that folder any more
		return earlier
	case now.Renounced:
		return later
	case now.Token == last.Token && now.Beats < last.Beats: // the same process, its machine set back (R6revert)
		return earlier
	case now.Token == last.Token && now.Changed >= last.Changed:
		return current
	case slices.Contains(now.Known, last.Token) && now.Changed >= last.Changed:
		return later
	case now.Token != last.Token && now.Admitted > last.Started: // the metadata have gone back, not the folder
		return later
	}
	return earlier
}

// Duplicate is a process that is refused because its folder is a copy.
type Duplicate struct {
	Server  uint32
	Host    string // the name of its machine
	Folder  string
	Address string
	Since   time.Time // when it first asked
	AsOf    time.Time // the folder's last change
	Live    bool      // the chunk server itself was up when it asked last

	asked time.Time
	told  bool // the chunk server itself was told
	copy  bool // it is certainly a copy
}

const (
	// copyGone is when a refused process that does not ask any more counts as gone: such processes ask
	// every five seconds at least.
	copyGone = 15 * time.Second
	// bothUp: if the leader still hears of a server this long after another process has asked for its
	// place, both are up.
	bothUp = 2 * HeartbeatEvery
)

// duplicateError refuses a process whose folder is a copy.
type duplicateError struct{ text string }

func (e *duplicateError) Error() string { return e.text }

// errMayRun: the process may belong to a copy. It is let in if the other one stays silent.
var errMayRun = errors.New("it was recently running elsewhere; this process will be admitted if the other one stays down")

// mayTakePlace returns the reason why a process does not get its server's place, or nil. Called
// with mu held.
func (r *Registry) mayTakePlace(s *Session, recorded *fsmpb.Generation) error {
	if r.leftOut.Has(rules.R6folder) {
		return nil
	}
	last := recorded
	now, recency := s.folder.register.Generation, current
	if f := r.folders[s.ID]; f != nil {
		last = f.generation()
		if f.lacks(now) {
			recency = earlier
		}
	}
	recency = max(recency, compare(last, now))
	here := last != nil && now.GetPlace() != 0 && now.Place == last.Place // the process admitted last has ended then: it would have locked the folder
	switch recency {
	case earlier:
		if here && now.Started < last.Started {
			return ErrNewer // the stream of an earlier process has arrived late
		}
		return r.refuseCopy(s, last)
	case later:
		if !here && r.mayRun(s.ID) {
			r.tellApart(s)
			return fmt.Errorf("chunk server %d on %s in %s: %w", s.ID, last.Host, last.Folder, errMayRun)
		}
	}
	return nil
}

// mayRun tells whether the process admitted last may still run: the leader heard of it lately, or
// it has not yet had the time to attach to this leader. Called with mu held.
func (r *Registry) mayRun(server uint32) bool {
	if s := r.sessions[server]; s != nil {
		return time.Since(s.lastContact()) < InactiveAfter
	}
	if t, ok := r.left[server]; ok {
		return time.Since(t) < InactiveAfter
	}
	return time.Now().Before(r.attachBy())
}

// note remembers a process that was refused. Called with mu held.
func (r *Registry) note(s *Session) *Duplicate {
	g := s.folder.register.GetGeneration()
	now := time.Now()
	list := slices.DeleteFunc(r.duplicates[s.ID], func(d *Duplicate) bool { return now.Sub(d.asked) > copyGone })
	i := slices.IndexFunc(list, func(d *Duplicate) bool { return d.Host == hostOf(s.folder.register) && d.Folder == g.GetFolder() })
	if i < 0 {
		i, list = len(list), append(list, &Duplicate{Server: s.ID, Host: hostOf(s.folder.register), Folder: g.GetFolder(), Since: now})
	}
	d := list[i]
	d.Address, d.asked = s.Address, now
	if g != nil {
		d.AsOf = time.UnixMicro(g.Changed)
	}
	other := r.sessions[s.ID]
	d.Live = other != nil && other.Up()
	r.duplicates[s.ID] = list
	return d
}

// hostOf returns the name of a process's machine, for people.
func hostOf(reg *metapb.Register) string {
	if name := reg.GetGeneration().GetHost(); name != "" {
		return name
	}
	return reg.Host
}

// tellApart orders the server that is up to take a new token, once another process certainly runs
// beside it: until then their folders look the same.
func (r *Registry) tellApart(s *Session) {
	d, other := r.note(s), r.sessions[s.ID]
	if other != nil && other.Up() && !d.told && other.lastContact().Sub(d.Since) >= bothUp {
		d.told = other.tell(d, true)
	}
}

// refuseCopy refuses a copy, and tells both the copy and the server itself why.
func (r *Registry) refuseCopy(s *Session, last *fsmpb.Generation) error {
	d := r.note(s)
	d.copy = true
	if other := r.sessions[s.ID]; !d.told && other != nil && other.Up() {
		d.told = other.tell(d, false)
	}
	if d.Live {
		return &duplicateError{fmt.Sprintf("chunk server %d is already running on %s in %s. Stop this process and delete its "+
			"directory", s.ID, last.Host, last.Folder)}
	}
	return &duplicateError{fmt.Sprintf("it dates from %s, but chunk server %d ran on %s in %s until %s. Start it there. If "+
		"that directory is permanently lost, stop this process and run cs-recover -r %s",
		moment(d.AsOf), s.ID, last.Host, last.Folder, moment(time.UnixMicro(last.Changed)), filepath.Clean(d.Folder))}
}

func moment(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }

// Duplicates returns the processes that are refused now because their folders are copies.
func (r *Registry) Duplicates() (all []Duplicate) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, list := range r.duplicates {
		for _, d := range list {
			if d.copy && time.Since(d.asked) <= copyGone {
				all = append(all, *d)
			}
		}
	}
	slices.SortFunc(all, func(a, b Duplicate) int { return cmp.Or(cmp.Compare(a.Server, b.Server), a.Since.Compare(b.Since)) })
	return all
}

// Message returns the duplicate in the form for clients and servers.
func (d *Duplicate) Message() *metapb.Duplicate {
	return &metapb.Duplicate{Host: d.Host, Folder: d.Folder, Address: d.Address, SinceUnix: d.Since.Unix(), AsOfUnix: d.AsOf.Unix()}
}

// tell informs a server of a copy of its folder, if the server's version understands that.
func (s *Session) tell(d *Duplicate, renew bool) bool {
	if s.folder.register.Generation == nil {
		return true
	}
	m := d.Message()
	m.Renew = renew
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.send(&metapb.ToServer{Message: &metapb.ToServer_Duplicate{Duplicate: m}}) == nil
}

// folder is what a process has reported of its folder.
type folder struct {
	register *metapb.Register
	changed  atomic.Int64  // the time of its last change, by the heartbeats
	writes   atomic.Uint64 // of the process, by its heartbeats
	beats    atomic.Uint64 // number of heartbeats
}

// beat records a heartbeat.
func (f *folder) beat(b *metapb.Heartbeat) {
	f.changed.Store(max(f.changed.Load(), b.Changed)) // none: that does not count now
	f.writes.Store(b.Writes)
	f.beats.Store(b.Beats)
}

// lacks tells whether a process reports fewer writes than before: its machine was set back while it
// ran. The chunks that it had open then are not marked as unverified.
func (f *folder) lacks(now *metapb.Generation) bool {
	return now != nil && now.Token == f.register.Generation.GetToken() && now.Writes < f.writes.Load()
}

// generation returns the folder's present generation; nil: it has none.
func (f *folder) generation() *fsmpb.Generation {
	g := GenerationOf(f.register)
	if g != nil {
		g.Changed, g.Beats = max(g.Changed, f.changed.Load()), f.beats.Load()
	}
	return g
}

// GenerationOf returns what the leader commits of a start; nil: nothing.
func GenerationOf(reg *metapb.Register) *fsmpb.Generation {
	g := reg.Generation
	if g == nil {
		return nil
	}
	return &fsmpb.Generation{Token: g.Token, Started: g.Started, Changed: g.Changed, Place: g.Place, Folder: g.Folder, Host: hostOf(reg)}
}

// Generations returns, by server, the generations of the folders that were admitted last, up to the
// last heartbeat that this leader has heard. Servers that have ended since are included.
func (r *Registry) Generations() map[uint32]*fsmpb.Generation {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make(map[uint32]*fsmpb.Generation, len(r.folders))
	for server, f := range r.folders {
		if g := f.generation(); g != nil {
			all[server] = g
		}
	}
	return all
}
