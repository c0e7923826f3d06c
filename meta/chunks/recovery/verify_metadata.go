package recovery

import (
	"context"
	"errors"
	"maps"
	"slices"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
)

// verifyMetadata changes recovered metadata to match the replicas, once every chunk server has
// reported what it has, and then ends the verification (R13). Replicas that are behind others may
// have been dropped in the lost changes, and have missed writes since.
func (e *Engine) verifyMetadata(ctx context.Context) error {
	if err := e.beginReview(ctx); err != nil {
		return err
	}
	up := e.sessions.Up() // read first: a server that leaves now has reported, and one that comes now has not
	var silent []uint32
	err := e.leader.View(func(v *fsm.View) error { silent = unreported(v, up); return nil })
	if err != nil || len(silent) > 0 {
		return err
	}
	if done, err := e.examineFiles(ctx, up); !done {
		return err
	}
	marks, err := e.findings(find(up))
	if err != nil {
		return err
	}
	if len(marks.order) == 0 {
		return e.leader.EndVerification()
	}
	outcomes, err := e.leader.Alter(ctx, marks.order)
	if err != nil {
		return err
	}
	e.log.Warn("chunk servers have chunks or chunk versions that the recovered metadata lacks",
		"files", len(marks.order), "changes", succeeded(outcomes))
	e.sessions.Publish(outcomes)
	e.noted(outcomes)
	if succeeded(outcomes) > 0 { // the next tick tries again what has failed
		e.Kick()
	}
	return nil
}

// unreported returns the chunk servers that have not reported their replicas: all but those in up
// and those that were dropped. A server without replicas counts too, since it may have got some in
// the lost changes.
func unreported(v *fsm.View, up []*sessions.Session) (silent []uint32) {
	for _, s := range v.Servers() {
		if !s.Dropped && !slices.ContainsFunc(up, func(u *sessions.Session) bool { return u.ID == s.Id }) {
			silent = append(silent, s.Id)
		}
	}
	return silent
}

// finding is what chunk servers know of a chunk and the chunk table does not.
type finding struct {
	sessions.Newer          // the highest version that any of them knows
	best           uint64   // the highest version of a usable replica
	holders        []uint32 // the servers that have one of that version
}

// find collects the replicas that are newer than the chunk table.
func find(up []*sessions.Session) map[fsm.ChunkKey]*finding {
	all := map[fsm.ChunkKey]*finding{}
	for _, s := range up {
		for k, newer := range s.Ahead() {
			f := all[k]
			if f == nil {
				f = &finding{}
				all[k] = f
			}
			if f.Version < newer.Version {
				f.Newer = newer
			}
			if s.Health(k) >= sessions.Missing || newer.Version < f.best {
				continue
			}
			if newer.Version > f.best {
				f.best, f.holders = newer.Version, nil
			}
			f.holders = append(f.holders, s.ID)
		}
	}
	return all
}

// listen collects the highest epoch and layer of each file that chunk servers know.
func listen(up []*sessions.Session) map[uint64]sessions.Heard {
	all := map[uint64]sessions.Heard{}
	for _, s := range up {
		for file, h := range s.Heard() {
			all[file] = all[file].Max(h)
		}
	}
	return all
}

// findings makes the servers with the newest usable replicas the members of their chunks. If none
// of these is newer than the table, the members stay: a replica that was dropped may know a higher
// version than those that went on without it.
func (e *Engine) findings(found map[fsm.ChunkKey]*finding) (marks changes, err error) {
	err = e.leader.View(func(v *fsm.View) error {
		for k, f := range found {
			var c fsm.Chunk
			if v.Chunk(k, &c) && len(f.holders) == 0 {
				f.holders = c.Insync
			}
			marks.add(k, &fsmpb.Change{Version: c.Version, Found: f.holders, FoundVersion: f.Version})
			if marks.count == maxEntry {
				return nil
			}
		}
		return nil
	})
	return marks, err
}

// noted handles replicas that do not belong to their chunks any more like all replicas without a
// record. If the file was deleted, or cannot have such a chunk, that holds for all of its replicas.
func (e *Engine) noted(outcomes []fsm.Outcome) {
	by := map[fsm.ChunkKey]*fsm.Outcome{}
	for i := range outcomes {
		if o := &outcomes[i]; o.Err == nil || errors.Is(o.Err, fsm.ErrNotFound) || errors.Is(o.Err, fsm.ErrInvalid) {
			by[o.Key] = o
		}
	}
	e.sessions.Supersede(slices.Collect(maps.Keys(by)))
	for _, s := range e.sessions.Up() {
		var old []fsm.ChunkKey
		for k := range s.Ahead() {
			switch o := by[k]; {
			case o == nil:
			case slices.Contains(o.Chunk.Insync, s.ID):
				s.Followed(k)
			default:
				old = append(old, k)
			}
		}
		s.Disown(old)
	}
}
