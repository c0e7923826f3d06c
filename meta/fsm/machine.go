package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	"pstorage/internal/boltsum"
	"pstorage/internal/spare"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/rules"
)

// mapBytes is the address space that is reserved for the database at first; that uses no memory.
// When the database outgrows it, writers wait for all readers, and that may be a snapshot being
// streamed out.
const mapBytes int64 = 16 << 30

// Machine is the state machine. Apply, ApplyBatch, Snapshot and Restore are Raft's to call.
type Machine struct {
	path   string
	knows  uint64                   // Level, except in tests
	broken atomic.Pointer[error]    // the reason, if it is broken
	begun  atomic.Pointer[snapshot] // the last one
	left   rules.Set

	mu       *databaseLock
	db       *bolt.DB
	progress boltsum.Progress
	servers  serverCache
}

// New makes an empty machine with its database at the path. It removes an old database there.
func New(path string) (*Machine, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, fmt.Errorf("metadata database: %w", err)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("metadata database: %w", err)
	}
	db, err := openDatabase(path)
	if err != nil {
		return nil, err
	}
	m := &Machine{path: path, mu: newDatabaseLock(), db: db, knows: Level}
	if err := m.update(format); err != nil {
		return nil, errors.Join(fmt.Errorf("metadata database %s: %w", path, err), db.Close())
	}
	return m, nil
}

func openDatabase(path string) (*bolt.DB, error) {
	db, err := bolt.Open(path, 0o600, &bolt.Options{
		NoSync:          true,
		NoFreelistSync:  true,
		FreelistType:    bolt.FreelistMapType,
		InitialMmapSize: int(min(mapBytes, math.MaxInt)),
	})
	if err != nil {
		return nil, fmt.Errorf("open metadata database %s: %w", path, err)
	}
	return db, nil
}

// format makes the buckets and the root directory.
func format(btx *bolt.Tx) error {
	for _, name := range allBuckets {
		if err := createBucket(btx, name); err != nil {
			return err
		}
	}
	tx := open(btx)
	tx.put(tx.cluster, versionKey, nodeKey(FormatVersion))
	tx.put(tx.cluster, appliedKey, nodeKey(0))
	tx.put(tx.cluster, lastNodeKey, nodeKey(firstNode-1))
	tx.put(tx.cluster, lastServerKey, nodeKey(firstServer-1))
	tx.putNode(Root, &fsmpb.Node{Directory: true})
	tx.storeIndex()
	return tx.err
}

// Close closes the database. Nothing may be applied or read afterwards.
func (m *Machine) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.db.Close()
}

// Broken returns the reason why the machine can apply no more entries: the database has failed, or
// the log has an entry of a newer version. nil if it works.
func (m *Machine) Broken() error {
	if why := m.broken.Load(); why != nil {
		return *why
	}
	return nil
}

func (m *Machine) breakDown(why error) error {
	if errors.Is(why, boltsum.ErrDamaged) {
		why = fmt.Errorf("%s: %w; check the disk, and restart the server to rebuild the file", m.path, why)
	}
	why = fmt.Errorf("%w: %w", ErrBroken, why)
	m.broken.Store(&why)
	return why
}

// View calls read with the state as it is between two entries. The view is valid only until read
// returns.
//
// View panics if the database is damaged. Many callers continue after an error with what they have
// read so far, and must not take that for the state. A restart rebuilds the database.
func (m *Machine) View(read func(*View) error) error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	var result error
	current := m.progress.Begin()
	err := boltsum.Catch(func() error {
		return m.db.View(func(btx *bolt.Tx) error {
			if err := current(btx); err != nil {
				return err
			}
			v := &View{open(btx).without(m.left)}
			v.serverCache = &m.servers
			if result = read(v); result == nil {
				result = v.err
			}
			return nil
		})
	})
	if errors.Is(err, boltsum.ErrDamaged) {
		panic(m.breakDown(err))
	}
	return cmp.Or(err, result)
}

// update runs a transaction. It fails with boltsum.ErrDamaged if that meets damage.
func (m *Machine) update(change func(*bolt.Tx) error) error {
	current := m.progress.Begin()
	return boltsum.Catch(func() error {
		return spare.Update(m.db, spare.Name, func(btx *bolt.Tx) error {
			if err := current(btx); err != nil {
				return err
			}
			return change(btx)
		})
	})
}

// LeaveOut switches safety rules off, for a test of the whole system, which does so on all metadata
// servers.
func (m *Machine) LeaveOut(left rules.Set) { m.left = left }

// Know sets the level that the machine knows, for a test of upgrades.
func (m *Machine) Know(level uint64) { m.knows = level }

// Apply applies one entry.
func (m *Machine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies entries in one transaction. Each response is the command's result
// (results.go), or an error.
func (m *Machine) ApplyBatch(logs []*raft.Log) []any {
	responses := make([]any, len(logs))
	m.mu.RLock()
	defer m.mu.RUnlock()
	why := m.Broken()
	if why == nil {
		err := m.update(func(btx *bolt.Tx) error {
			tx := open(btx).without(m.left)
			defer m.servers.noteChanges(tx.servers)
			return tx.applyAll(logs, responses, m.knows)
		})
		if err != nil {
			why = m.breakDown(err)
		}
	}
	for i := range responses {
		if why != nil {
			responses[i] = why
		}
	}
	return responses
}

func (tx *txn) applyAll(logs []*raft.Log, responses []any, knows uint64) error {
	applied := number(tx.cluster.Get(appliedKey))
	for i, l := range logs {
		if l.Index <= applied {
			return fmt.Errorf("entry %d follows entry %d: %w", l.Index, applied, ErrCorrupt)
		}
		applied = l.Index
		if l.Type != raft.LogCommand {
			continue
		}
		response, err := tx.apply(l)
		if tx.err != nil {
			return fmt.Errorf("entry %d: %w", l.Index, tx.err)
		}
		if responses[i] = response; err != nil {
			responses[i] = err
		}
	}
	tx.storeCounts()
	tx.storeBlocks()
	tx.put(tx.cluster, appliedKey, nodeKey(applied))
	tx.storeIndex()
	return errors.Join(tx.err, tx.checkKnown(knows))
}

func (tx *txn) apply(l *raft.Log) (any, error) {
	var c fsmpb.Command
	if err := proto.Unmarshal(l.Data, &c); err != nil || c.Command == nil || !known(c.ProtoReflect()) {
		tx.err = errors.Join(ErrNewer, err)
		return nil, tx.err
	}
	if err := tx.checkLevel(&c); err != nil {
		return nil, err
	}
	if c.Term != 0 && c.Term != l.Term {
		return nil, fmt.Errorf("validated in term %d, proposed in term %d: %w", c.Term, l.Term, ErrTerm)
	}
	if c.Request != nil {
		return requestTable{tx}.applyOnce(&c, l.Index)
	}
	return tx.executeIf(&c)
}

// executeIf executes a command if its precondition holds.
func (tx *txn) executeIf(c *fsmpb.Command) (any, error) {
	if err := tx.checkPrecondition(c.Precondition); err != nil {
		return nil, err
	}
	tx.command = c
	if err := cmp.Or(Review{tx}.admit(c), tx.checkMirrorCommand(c)); err != nil {
		return nil, err
	}
	if isRestricted(c) {
		if err := tx.checkRestricted(c); err != nil {
			return nil, err
		}
	}
	return tx.execute(c)
}
