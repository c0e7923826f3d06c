package recovery

import (
	"slices"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/rules"
)

// Verdict says whether a server may leave a chunk's members.
type Verdict int

const (
	Refuse   Verdict = iota // R4lastgood
	Drop                    // the server may leave
	NoMember                // the server is no member
)

// Replicas tells the present state of replicas.
type Replicas interface {
	// Sound tells whether a server is up and its replica of the chunk sound.
	Sound(server uint32, k fsm.ChunkKey) bool
}

// everySound counts every replica as sound.
type everySound struct{}

func (everySound) Sound(uint32, fsm.ChunkKey) bool { return true }

// Judged returns the replicas' state for MayDrop, or everySound if a test switches R4lastgood off.
func Judged(r Replicas, left rules.Set) Replicas {
	if left.Has(rules.R4lastgood) {
		return everySound{}
	}
	return r
}

// MayDrop tells whether a server may leave a chunk's members. A replica in sync may leave only if
// another one in sync is up and sound (R4lastgood). One on a server that is down does not count,
// since it may turn out unverified too (R6confirm).
func MayDrop(r Replicas, k fsm.ChunkKey, c *fsm.Chunk, server uint32) Verdict {
	switch {
	case slices.Contains(c.Syncing, server):
		return Drop
	case !slices.Contains(c.Insync, server):
		return NoMember
	}
	for _, s := range c.Insync {
		if s != server && r.Sound(s, k) {
			return Drop
		}
	}
	return Refuse
}

// MaySpare tells whether a member in sync may leave because the chunk has enough others: as many as
// the norm count, and are up and sound.
func MaySpare(r Replicas, fleet balance.Fleet, k fsm.ChunkKey, c *fsm.Chunk, server uint32, norm int) bool {
	sound := 0
	for _, s := range fleet.Staying(c.Insync) {
		if s != server && r.Sound(s, k) {
			sound++
		}
	}
	return sound >= norm
}

// changes collects changes by file.
type changes struct {
	files map[uint64]*fsmpb.FileChanges
	order []*fsmpb.FileChanges
	count int
}

// maxEntry is the most changes of one entry of the log.
const maxEntry = 16384

func (c *changes) file(id uint64) *fsmpb.FileChanges {
	f := c.files[id]
	if f == nil {
		if c.files == nil {
			c.files = map[uint64]*fsmpb.FileChanges{}
		}
		f = &fsmpb.FileChanges{File: id}
		c.files[id] = f
		c.order = append(c.order, f)
	}
	return f
}

func (c *changes) add(k fsm.ChunkKey, ch *fsmpb.Change) *fsmpb.FileChanges {
	f := c.file(k.File)
	ch.Index = k.Index
	f.Changes = append(f.Changes, ch)
	c.count++
	return f
}

// dependOn makes the state machine refuse a file's changes if another client has got its lease
// since: the file is not reconciled any more then (R7lease).
func dependOn(f *fsmpb.FileChanges, epoch uint64, partlyReconciled bool) {
	if partlyReconciled {
		f.Epoch = epoch
	} else {
		f.Reconciled, f.ReconciledEpoch = true, epoch
	}
}

// SyncingOn lists the changes that take a server out of all chunks that are being rebuilt onto it.
func SyncingOn(l interface {
	View(func(*fsm.View) error) error
}, server uint32) ([]*fsmpb.FileChanges, error) {
	var out changes
	err := l.View(func(v *fsm.View) error {
		if _, _, n := v.Totals(); n.Syncing == 0 {
			return nil
		}
		var c fsm.Chunk
		v.Replicas(server, func(b *fsm.Block) bool {
			return v.CountsOf(b.File).Syncing == 0 || b.Each(func(index uint32) bool {
				k := fsm.ChunkKey{File: b.File, Index: index}
				if v.Chunk(k, &c) && slices.Contains(c.Syncing, server) {
					out.add(k, &fsmpb.Change{Version: c.Version, Drop: []uint32{server}})
				}
				return true
			})
		})
		return nil
	})
	return out.order, err
}
