package recovery

import (
	"context"
	"slices"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
)

// follow updates the chunk table from replicas in sync that have a higher version than it says:
// they refuse requests of any other version. In most cases another step does that: if one was made
// the source among unverified replicas, the others leave. But metadata that come from an old copy
// may miss any number of changes, and no client could use such a chunk any more. (After mds-recover
// the metadata are verified first: verify_metadata.go.) Members with a lower version than others
// may have been dropped in the missing changes, and have missed writes, so they are dropped again.
// Other writes may be lost too, so it counts as a loss.
func (e *Engine) follow(ctx context.Context) error {
	marks, err := e.findAhead()
	if err != nil || marks.count == 0 {
		return err
	}
	outcomes, err := e.leader.Alter(ctx, marks.order)
	if err != nil {
		return err
	}
	e.log.Warn("chunk servers have newer chunk versions than the metadata, which lacks changes", "changes", succeeded(outcomes))
	e.sessions.Publish(outcomes)
	e.Changed(outcomes, false)
	return nil
}

// told is a chunk server that is up, with the replicas that were newer than the chunk table when it
// attached. The list is made first: a server that attaches during the search would seem to have no
// newer ones.
type told struct {
	*sessions.Session
	ahead map[fsm.ChunkKey]sessions.Newer
}

func (e *Engine) findAhead() (marks changes, err error) {
	clearing := e.copyWorkload().clearing
	seen, reported := map[fsm.ChunkKey]bool{}, map[uint32]told{}
	for _, s := range e.sessions.Up() {
		reported[s.ID] = told{s, s.Ahead()}
	}
	err = e.leader.View(func(v *fsm.View) error {
		gone := droppedServers(v)
		var c fsm.Chunk
		for id, s := range reported {
			for k, newer := range s.ahead {
				switch {
				case !v.Chunk(k, &c) || !slices.Contains(c.Insync, id) || c.Version >= newer.Version:
					s.Followed(k)
				case !seen[k] && !clearing[k] && len(c.Syncing) == 0:
					seen[k] = true
					followOne(k, &c, reported, gone, &marks)
				}
			}
		}
		return nil
	})
	return marks, err
}

// followOne updates one chunk. It does nothing while a member is down that may be newer than all
// others, unless its server was dropped by force. If a replica is a single version ahead of the
// table, beside unverified ones, it was made the source, and the others are about to leave.
func followOne(k fsm.ChunkKey, c *fsm.Chunk, reported map[uint32]told, gone []uint32, marks *changes) {
	newest, sound, best := uint64(0), true, sessions.Missing
	for _, id := range c.Insync {
		newest = max(newest, reported[id].ahead[k].Version)
	}
	var behind []uint32
	for _, id := range c.Insync {
		s, up := reported[id]
		if !up && slices.Contains(gone, id) {
			behind = append(behind, id)
			continue
		}
		if !up {
			return
		}
		level := s.Health(k)
		if sound = sound && level == sessions.Sound; reported[id].ahead[k].Version < newest {
			behind = append(behind, id)
		} else {
			best = min(best, level)
		}
	}
	if !sound && newest == c.Version+1 {
		return
	}
	if best >= sessions.Missing { // the members behind may be all that is left
		behind = nil
	}
	for at := c.Version; at < newest && marks.count < maxEntry; at++ {
		marks.add(k, &fsmpb.Change{Version: at, Drop: behind, Lost: true})
		behind = nil
	}
}
