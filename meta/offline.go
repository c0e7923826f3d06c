package meta

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"pstorage/internal/lockfile"
	"pstorage/meta/fsm"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/raft/raftstore"
)

// offline is the content of a folder, read without a server. It is read from a copy, so that
// nothing is written to the folder. A server may run there meanwhile, and change files while they
// are copied.
type offline struct {
	identity *identity
	removed  bool
	machine  *fsm.Machine
	store    *raftstore.Store
	snapshot *raft.SnapshotMeta // nil: none
	last     raft.Log           // the last readable entry
	servers  []raft.Server
	problem  string // where reading has stopped before the end, and the reason
	reach    uint64 // the last entry in any snapshot, even a damaged one
	scratch  string
}

// readTries is how often a folder is read again if a server may be writing to it.
const readTries = 3

// openOffline reads a folder's state. It applies every entry of the log, although the last ones may
// not be committed: only the other servers know that.
func openOffline(dir string) (o *offline, err error) {
	for try := 1; ; try++ {
		o, err = readOnce(dir)
		if _, held := lockfile.Held(filepath.Join(dir, lockFile)); err == nil && o.problem == "" || try == readTries || !held {
			return o, err
		}
		if err == nil {
			o.close()
		}
	}
}

func readOnce(dir string) (o *offline, err error) {
	o = &offline{removed: wasRemoved(dir)}
	if o.identity, err = readIdentity(dir); err != nil {
		return nil, err
	}
	if o.scratch, err = os.MkdirTemp("", "pstorage-mds-"); err != nil {
		return nil, err
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // a truncated database is mapped beyond its end
	defer func() {
		if r := recover(); r != nil { // the database panics on invalid pages
			err = fmt.Errorf("%s: %v: %w", filepath.Join(dir, raftFile), r, raftstore.ErrCorrupt)
		}
		if err != nil {
			o.close()
			o = nil
		}
	}()
	for _, step := range []func(string) error{o.copyLog, o.copySnapshots, o.restore} {
		if err := step(dir); err != nil {
			return o, err
		}
	}
	return o, o.replay()
}

func (o *offline) close() {
	if o.machine != nil {
		_ = o.machine.Close()
	}
	if o.store != nil {
		_ = o.store.Close()
	}
	_ = os.RemoveAll(o.scratch)
}

func (o *offline) copyLog(dir string) (err error) {
	to := filepath.Join(o.scratch, raftFile)
	if err := copyFile(filepath.Join(dir, raftFile), to); err != nil {
		return err
	}
	o.store, err = raftstore.Salvage(to)
	return err
}

// copySnapshots copies the complete snapshots. It skips one that the server removes meanwhile.
func (o *offline) copySnapshots(dir string) error {
	from, to := filepath.Join(dir, snapshotDir, snapshotDir), filepath.Join(o.scratch, snapshotDir, snapshotDir)
	entries, err := os.ReadDir(from)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		if !e.IsDir() || strings.HasSuffix(e.Name(), ".tmp") {
			continue
		}
		if err := os.MkdirAll(filepath.Join(to, e.Name()), 0o700); err != nil {
			return err
		}
		for _, name := range []string{consensus.SnapshotMeta, consensus.SnapshotState, consensus.SnapshotSum} {
			err := copyFile(filepath.Join(from, e.Name(), name), filepath.Join(to, e.Name(), name))
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// restore loads the newest readable snapshot.
func (o *offline) restore(dir string) (err error) {
	if o.machine, err = fsm.New(filepath.Join(o.scratch, machineFile)); err != nil {
		return err
	}
	snapshots, err := consensus.OpenSnapshots(o.scratch, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	if o.reach, err = snapshots.Reach(); err != nil {
		return err
	}
	list, err := snapshots.List()
	if err != nil {
		return err
	}
	for _, meta := range list {
		_, from, err := snapshots.Open(meta.ID)
		if err == nil {
			err = o.machine.Restore(from)
		}
		if err != nil {
			o.problem = fmt.Sprintf("snapshot %s cannot be read: %v", meta.ID, err)
			continue
		}
		o.snapshot, o.servers = meta, meta.Configuration.Servers
		o.last.Index, o.last.Term = meta.Index, meta.Term
		return nil
	}
	if len(list) > 0 {
		return fmt.Errorf("%s: none of %d snapshots can be read: %s: %w", dir, len(list), o.problem, fsm.ErrCorrupt)
	}
	return nil
}

// replay applies the entries after the snapshot, up to the first that cannot be read.
func (o *offline) replay() error {
	first, err := o.store.FirstIndex()
	if err != nil {
		return err
	}
	last, err := o.store.LastIndex()
	if err != nil {
		return err
	}
	if first > o.last.Index+1 {
		return fmt.Errorf("the log starts at entry %d, but the state ends at entry %d: %w", first, o.last.Index, raftstore.ErrCorrupt)
	}
	last = max(last, o.reach)
	for i := o.last.Index + 1; i <= last; i++ {
		var l raft.Log
		err := o.store.GetLog(i, &l)
		if err == nil && raftstore.IsPlaceholder(&l) {
			err = raft.ErrLogNotFound
		}
		if err != nil {
			o.problem = fmt.Sprintf("entries %d to %d cannot be read: %v", i, last, err)
			return nil
		}
		if l.Type == raft.LogConfiguration {
			o.servers = raft.DecodeConfiguration(l.Data).Servers
		}
		if err, ok := o.machine.Apply(&l).(error); ok && errors.Is(err, fsm.ErrBroken) {
			return err
		}
		o.last = l
	}
	return nil
}
