package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	"pstorage/internal/boltsum"
)

// Snapshot begins a read transaction. Raft can apply further entries meanwhile.
func (m *Machine) Snapshot() (raft.FSMSnapshot, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if err := m.Broken(); err != nil {
		return nil, err
	}
	current := m.progress.Begin()
	tx, err := m.db.Begin(false)
	if err != nil {
		return nil, fmt.Errorf("snapshot of the metadata: %w", err)
	}
	if err := current(tx); err != nil {
		return nil, errors.Join(m.breakDown(err), tx.Rollback())
	}
	s := &snapshot{machine: m, tx: tx}
	m.begun.Store(s)
	return s, nil
}

// errReplaced: the state was replaced before the snapshot of the old one was streamed out.
var errReplaced = errors.New("the metadata was replaced concurrently")

// snapshot is a read transaction. It lasts until it is released, or until the state is replaced
// before Raft has begun to stream it out.
type snapshot struct {
	machine *Machine

	mu        sync.Mutex
	tx        *bolt.Tx // nil: it has ended
	streaming bool
}

// Persist streams the database out, page by page. A damaged database breaks the machine instead,
// because the snapshot would replace the log from which a restart repairs it.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	tx := s.stream()
	if tx == nil {
		return errors.Join(fmt.Errorf("write snapshot %s: %w", sink.ID(), errReplaced), sink.Cancel())
	}
	for _, name := range allBuckets {
		if err := boltsum.Compare(tx, name); err != nil {
			return errors.Join(s.machine.breakDown(err), sink.Cancel())
		}
	}
	if _, err := tx.WriteTo(sink); err != nil {
		return errors.Join(fmt.Errorf("write snapshot %s: %w", sink.ID(), err), sink.Cancel())
	}
	return sink.Close()
}

func (s *snapshot) stream() *bolt.Tx {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.streaming = true
	return s.tx
}

// Release ends the read transaction.
func (s *snapshot) Release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.end()
}

// giveWay ends the read transaction, unless it is being streamed out: then it is released soon
// anyway. Without this, two goroutines of Raft could wait for each other when a snapshot of another
// server arrives. Restore waits for the transaction. Before Raft streams that out, it asks its main
// goroutine for the configuration; and that waits for Restore.
func (s *snapshot) giveWay() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.streaming {
		s.end()
	}
}

// end is called with mu held.
func (s *snapshot) end() {
	if s.tx != nil {
		_ = s.tx.Rollback()
		s.tx = nil
	}
}

// Restore replaces the state by a snapshot.
func (m *Machine) Restore(from io.ReadCloser) error {
	defer from.Close()
	next := m.path + ".restore"
	if err := writeAll(next, from); err != nil {
		return fmt.Errorf("restore the metadata: %w", err)
	}
	if err := checkFormat(next, m.knows); err != nil {
		err = errors.Join(fmt.Errorf("restore the metadata: %w", err), os.Remove(next))
		if errors.Is(err, ErrNewer) { // this server cannot apply any later entry
			return m.breakDown(err)
		}
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.begun.Load(); s != nil {
		s.giveWay()
	}
	if err := errors.Join(m.db.Close(), os.Rename(next, m.path)); err != nil {
		return m.breakDown(fmt.Errorf("restore the metadata: %w", err))
	}
	db, err := openDatabase(m.path)
	if err != nil {
		return m.breakDown(err)
	}
	m.db, m.servers = db, serverCache{}
	m.progress.Reset()
	m.broken.Store(nil)
	return nil
}

func writeAll(path string, from io.Reader) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, from)
	return errors.Join(err, f.Close())
}

// checkFormat adds the buckets that snapshots of earlier versions do not have, brings the
// checksums and the index up to date, and refuses a file that is no snapshot.
func checkFormat(path string, knows uint64) error {
	db, err := openDatabase(path)
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bolt.Tx) error {
		for _, name := range laterBuckets {
			if _, err := tx.CreateBucketIfNotExists(name); err != nil {
				return err
			}
		}
		for _, name := range allBuckets {
			if tx.Bucket(name) == nil {
				return fmt.Errorf("no bucket %q: %w", name, ErrFormat)
			}
		}
		v := tx.Bucket(clusterBucket).Get(versionKey)
		if len(v) != 8 || binary.BigEndian.Uint64(v) != FormatVersion {
			return fmt.Errorf("version %x: %w", v, ErrFormat)
		}
		return nil
	})
	for _, name := range allBuckets {
		if err == nil {
			err = boltsum.RenewTwin(db, name)
		}
	}
	if err == nil {
		err = boltsum.Catch(func() error {
			return db.Update(func(tx *bolt.Tx) error {
				if err := open(tx).checkKnown(knows); err != nil {
					return err
				}
				return restoreIndex(tx)
			})
		})
	}
	return errors.Join(err, db.Close())
}
