package consensus

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"pstorage/internal/opendir"
	"pstorage/internal/smallfile"
	"pstorage/meta/raft/raftstore"
)

// Files in the directory of a snapshot; part of the format.
const (
	SnapshotState = "state.bin"   // the database of package fsm
	SnapshotMeta  = "meta.json"   // its position and checksum, and Raft's configuration
	SnapshotSum   = "meta.sha256" // of SnapshotMeta, in hexadecimal; older versions write none
)

// Snapshots is Raft's store of snapshots, which by itself has a checksum only of their state.
type Snapshots struct {
	*raft.FileSnapshotStore
	dir string
	log hclog.Logger

	inPlace func() error     // fails if the directory was unmounted
	stored  func(Mark) error // is called when a new snapshot is durable; may be nil
}

// OpenSnapshots opens the snapshots in a metadata server's directory.
func OpenSnapshots(dir string, log hclog.Logger) (*Snapshots, error) {
	store, err := raft.NewFileSnapshotStoreWithLogger(filepath.Join(dir, SnapshotDir), SnapshotsKept, log)
	if err != nil {
		return nil, err
	}
	s := &Snapshots{FileSnapshotStore: store, dir: filepath.Join(dir, SnapshotDir, SnapshotDir), log: log}
	s.inPlace, err = opendir.Watch(dir)
	return s, err
}

// Create implements raft.SnapshotStore.
func (s *Snapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	if err := s.inPlace(); err != nil { // Raft would create the directory again, and then truncate the log
		return nil, err
	}
	sink, err := s.FileSnapshotStore.Create(v, index, term, c, at, t)
	if err != nil {
		return nil, err
	}
	return summingSink{sink, s, Mark{term, index}}, nil
}

type summingSink struct {
	raft.SnapshotSink
	store *Snapshots
	last  Mark
}

func (k summingSink) Close() error {
	if err := errors.Join(k.SnapshotSink.Close(), k.store.inPlace()); err != nil {
		return err
	}
	sum, err := k.store.sum(k.ID())
	if err == nil {
		err = smallfile.Replace(filepath.Join(k.store.dir, k.ID(), SnapshotSum), sum, 0o600)
	}
	if err != nil { // the snapshot is valid without it
		k.store.log.Warn("cannot save the checksum of a snapshot", "id", k.ID(), "error", err)
	}
	if k.store.stored == nil {
		return nil
	}
	return k.store.stored(k.last)
}

func (s *Snapshots) sum(id string) ([]byte, error) {
	data, err := smallfile.Read(filepath.Join(s.dir, id, SnapshotMeta), smallfile.DefaultLimit)
	return fmt.Appendf(nil, "%x\n", sha256.Sum256(data)), err
}

// List implements raft.SnapshotStore. It omits the snapshots whose description is damaged.
func (s *Snapshots) List() ([]*raft.SnapshotMeta, error) {
	list, err := s.FileSnapshotStore.List()
	return slices.DeleteFunc(list, s.isDamaged), err
}

func (s *Snapshots) isDamaged(m *raft.SnapshotMeta) bool {
	got, err := s.sum(m.ID)
	want, errWant := smallfile.Read(filepath.Join(s.dir, m.ID, SnapshotSum), smallfile.DefaultLimit)
	named := strings.HasPrefix(m.ID, fmt.Sprintf("%d-%d-", m.Term, m.Index))
	if err == nil && named && (errors.Is(errWant, fs.ErrNotExist) || bytes.Equal(got, want)) {
		return false
	}
	s.log.Warn("ignoring a damaged snapshot", "id", m.ID)
	return true
}

// Reach returns the highest index of any snapshot, even a damaged one.
func (s *Snapshots) Reach() (reach uint64, err error) {
	entries, err := os.ReadDir(s.dir)
	for _, e := range entries {
		var term, index uint64
		if _, err := fmt.Sscanf(e.Name(), "%d-%d-", &term, &index); err == nil && !strings.HasSuffix(e.Name(), ".tmp") {
			reach = max(reach, index)
		}
	}
	return reach, err
}

// checkComplete fails unless the newest intact snapshot and the log have every entry. Raft falls
// back to an older snapshot by itself, but then panics at a gap, or forgets what only the newer
// had.
func (s *Snapshots) checkComplete(log *raftstore.Store) error {
	list, errList := s.List()
	reach, errReach := s.Reach()
	last, errLast := log.LastIndex()
	if err := errors.Join(errList, errReach, errLast); err != nil {
		return err
	}
	next := uint64(1)
	if i := slices.IndexFunc(list, s.opens); i >= 0 {
		next = list[i].Index + 1
	} else if len(list) > 0 {
		return fmt.Errorf("%w: no snapshot in %s is intact", raftstore.ErrCorrupt, s.dir)
	}
	for ; next <= max(last, reach); next++ {
		var l raft.Log
		if err := log.GetLog(next, &l); err != nil || raftstore.IsPlaceholder(&l) {
			return fmt.Errorf("%w: entry %d is neither in the log nor in an intact snapshot in %s", raftstore.ErrCorrupt, next, s.dir)
		}
	}
	return nil
}

func (s *Snapshots) opens(m *raft.SnapshotMeta) bool {
	_, state, err := s.Open(m.ID)
	return err == nil && state.Close() == nil
}
