package store

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/cs/disk"
)

// Generation distinguishes copies of a store, such as a restored backup and the store that was in
// use since. Each start of a chunk server has a random token. The store and the metadata servers
// both remember the token of the start that was admitted to the cluster last. A copy that was taken
// before that has another one.
type Generation struct {
	Admitted uint64   // token of the start that was admitted last; 0: none was
	Started  int64    // its time in microseconds: always later than that of every start before, whatever the clock says
	Offered  []uint64 // tokens of later starts, which may or may not have been admitted
	Before   int64    // time of the store's last change before the first of these starts; changes made by them do not count
	// Renounced: the replicas were made stale or unverified, because the store is an old copy or had
	// lost its database. They have no claim to be current, so the store may follow any other.
	Renounced bool
}

// maxOffered bounds Offered. After more starts without an admission, the first and the last tokens
// are kept.
const maxOffered = 64

// Offer adds the token of a start that is about to be reported to the metadata servers. found is
// the time of the store's last change when it started.
func (g Generation) Offer(token uint64, found int64) Generation {
	if len(g.Offered) == 0 {
		g.Before = found
	}
	g.Offered = append(slices.Clone(g.Offered), token)
	if len(g.Offered) > maxOffered {
		g.Offered = slices.Delete(g.Offered, maxOffered/2, maxOffered/2+1)
	}
	return g
}

// Admit records that a start was admitted.
func (g Generation) Admit(token uint64, started int64) Generation {
	return Generation{Admitted: token, Started: max(started, g.Started)}
}

// encode: 0 u8 format (1)  1 u8 flags: 1 renounced  2 u16 zero  4 u32 zero  8 u64 admitted  16 u64
// started  24 u64 before  32 u64 per token offered.
func (g Generation) encode() []byte {
	b := make([]byte, 8, generationFixed+8*len(g.Offered))
	b[0] = generationFormat
	if g.Renounced {
		b[1] = 1
	}
	b = binary.LittleEndian.AppendUint64(b, g.Admitted)
	b = binary.LittleEndian.AppendUint64(b, uint64(g.Started))
	b = binary.LittleEndian.AppendUint64(b, uint64(g.Before))
	for _, token := range g.Offered {
		b = binary.LittleEndian.AppendUint64(b, token)
	}
	return b
}

const (
	generationFormat = 1
	generationFixed  = 32
)

func decodeGeneration(b []byte) (g Generation, err error) {
	if len(b) < generationFixed || len(b)%8 != 0 || len(b) > generationFixed+8*maxOffered || b[0] != generationFormat || b[1] > 1 ||
		binary.LittleEndian.Uint64(b)>>16 != 0 {
		return g, fmt.Errorf("%w: invalid generation record % x", ErrFormat, b[:min(len(b), generationFixed)])
	}
	g = Generation{Renounced: b[1] == 1, Admitted: binary.LittleEndian.Uint64(b[8:]), Started: int64(binary.LittleEndian.Uint64(b[16:])),
		Before: int64(binary.LittleEndian.Uint64(b[24:]))}
	for b = b[generationFixed:]; len(b) > 0; b = b[8:] {
		g.Offered = append(g.Offered, binary.LittleEndian.Uint64(b))
	}
	return g, nil
}

// Generation returns the store's present generation.
func (s *Store) Generation() Generation { return *s.generation.Load() }

// SetGeneration sets the generation, durably.
func (s *Store) SetGeneration(g Generation) error {
	if err := s.db.commit(disk.Change{Key: metaKey(metaGeneration), Value: g.encode()}); err != nil {
		return err
	}
	s.generation.Store(&g)
	return nil
}

// Changed returns the time of the last change of the durable state, in microseconds. It rises with
// each change, whatever the clock says. So a store is an old copy if its time is earlier than one
// that it has reported before.
func (s *Store) Changed() int64 { return s.changed.Load() }

// Touch sets a later time of the last change, durably, and changes nothing else. Writes to a
// replica in the activity log do not change the database. After a Touch, a copy of the store from
// before these writes can be recognized as older. Touch does not wait: it calls then with the
// outcome, which must not wait either.
func (s *Store) Touch(then func(error)) { s.db.submit(then) }

// Found returns the time of the last change before the store was opened.
func (s *Store) Found() int64 { return s.found }

// dated is a database that records the time of its last change.
type dated struct {
	disk.StateDB
	last *atomic.Int64
}

// Load implements StateDB. It must be called before any Commit.
func (d dated) Load(visit func(key, value []byte) error) error {
	return d.StateDB.Load(func(key, value []byte) error {
		if string(key) == string(metaKey(metaChanged)) {
			last, err := decodeUint64(value)
			if err != nil {
				return err
			}
			d.last.Store(int64(last))
		}
		return visit(key, value)
	})
}

// Commit implements StateDB.
func (d dated) Commit(changes []disk.Change) error {
	now := later(d.last.Load())
	if err := d.StateDB.Commit(append(slices.Clip(changes), dateOf(now))); err != nil {
		return err
	}
	d.last.Store(now)
	return nil
}

func later(last int64) int64 { return max(last+1, time.Now().UnixMicro()) }

func dateOf(changed int64) disk.Change {
	return disk.Change{Key: metaKey(metaChanged), Value: encodeUint64(uint64(changed))}
}

// Renounced is the result of Renounce.
type Renounced struct {
	Replicas int       // replicas that have no claim to be current any more
	As       time.Time // time of the store's last change
}

// Renounce withdraws the claims of all replicas of an old copy of a store, which is not in use.
// They become stale, and serve only as the base of a rebuild, which compares every block. With
// believe, they become unverified instead, also those that were renounced before, and may serve if
// no other server has anything better. After that, the store may follow any other.
func Renounce(fsys disk.FS, dir string, believe bool) (done Renounced, err error) {
	err = change(fsys, dir, func(was *saved) (changes []disk.Change, err error) {
		done.As = time.UnixMicro(was.changed)
		for id, rec := range was.replicas {
			whole := rec.state == InSync || rec.state == Syncing && rec.pulled || rec.state == Stale && was.activity[id] == Outdated && !rec.damaged
			if !whole {
				continue // an incomplete rebuild starts over in any case
			}
			rec.state, rec.pulled = Stale, false
			if believe {
				rec.state = InSync
			}
			changes = append(changes, disk.Change{Key: idKey(kindReplica, id), Value: rec.encode()},
				disk.Change{Key: idKey(kindActivity, id), Value: []byte{byte(Outdated)}})
			done.Replicas++
		}
		g := was.generation
		g.Renounced = true
		return append(changes, disk.Change{Key: metaKey(metaGeneration), Value: g.encode()}), nil
	})
	if err != nil {
		return done, fmt.Errorf("cannot invalidate the replicas in %s: %w", dir, err)
	}
	return done, nil
}
