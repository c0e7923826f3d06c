package meta

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/raft/raftstore"
)

// Recover makes the metadata server in a folder the only one of its cluster, with the state that it
// has. This is the way back when a majority of the metadata servers is lost for good. Every entry
// of its log counts as committed; changes that only the others had are lost. The others are no
// members any more, and must never run again. The server must not run meanwhile. If Recover is
// interrupted, it can be repeated.
func Recover(dir string) error {
	return stopped(dir, func(id *identity) error {
		written, err := recoverable(dir)
		if err != nil {
			return fmt.Errorf("recover the metadata server in %s: %w", dir, err)
		}
		store, err := raftstore.Salvage(filepath.Join(dir, raftFile))
		if err != nil {
			return err
		}
		err = errors.Join(writeWhole(dir, consensus.VerifyingFile, nil), recoverRaft(dir, id, store, skipFor(written)), store.Close())
		if err != nil {
			return fmt.Errorf("recover the metadata server in %s: %w", dir, err)
		}
		return nil
	})
}

// recoverable checks that the whole directory can be read, and that its server is a member. It
// returns the time of the last entry, which may be zero.
func recoverable(dir string) (written time.Time, err error) {
	o, err := openOffline(dir)
	if err != nil {
		return written, err
	}
	defer o.close()
	if o.problem != "" {
		return written, fmt.Errorf("%s: %w", o.problem, fsm.ErrCorrupt)
	}
	return o.last.AppendedAt, o.machine.View(func(v *fsm.View) error { _, err := v.Member(o.identity.Node); return err })
}

func recoverRaft(dir string, id *identity, store *raftstore.Store, skip uint64) (err error) {
	snapshots, err := consensus.OpenSnapshots(dir, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	created, err := fsm.New(filepath.Join(dir, machineFile))
	if err != nil {
		return err
	}
	machine := &releasing{Machine: created}
	defer func() { err = errors.Join(err, machine.Close()) }()
	address, transport := raft.NewInmemTransport(raft.ServerAddress(id.Address))
	alone := raft.Configuration{Servers: []raft.Server{{ID: consensus.ServerID(id.Node), Address: address}}}
	config := consensus.RaftConfig(consensus.ServerID(id.Node), hclog.NewNullLogger())
	if err := raft.RecoverCluster(config, machine, store, store, snapshots, transport, alone); err != nil {
		return err
	}
	return forgetOthers(id, store, snapshots, skip)
}

// releasing releases its snapshot when it is closed, since RecoverCluster does not.
type releasing struct {
	*fsm.Machine
	snapshot raft.FSMSnapshot
}

func (r *releasing) Snapshot() (s raft.FSMSnapshot, err error) {
	r.snapshot, err = r.Machine.Snapshot()
	return r.snapshot, err
}

func (r *releasing) Close() error {
	if r.snapshot != nil {
		r.snapshot.Release()
	}
	return r.Machine.Close()
}

const (
	// minSkip is how many numbers of each kind are left out at least. The lost servers cannot have
	// given as many, nor have granted as many leases on one volume, since the survivor heard of them.
	minSkip = 1 << 20
	// skipPerSecond is added for the age of the metadata, up to maxAge.
	skipPerSecond = 1 << 10
	maxAge        = 5 * 365 * 24 * time.Hour
)

// skipFor returns how many numbers to leave out. That grows with time, so that a second recovery
// from the same copy also skips the numbers that were given after the first.
func skipFor(written time.Time) uint64 {
	if written.IsZero() {
		return minSkip
	}
	return minSkip + skipPerSecond*uint64(min(max(time.Since(written), 0), maxAge)/time.Second)
}

// forgetOthers appends an entry to the log that removes the other members. This server commits it
// when it leads.
func forgetOthers(id *identity, store *raftstore.Store, snapshots raft.SnapshotStore, skip uint64) error {
	list, err := snapshots.List()
	if err != nil {
		return err
	}
	if len(list) == 0 {
		return fmt.Errorf("no snapshot was created: %w", fsm.ErrCorrupt)
	}
	data, err := proto.Marshal(&fsmpb.Command{Command: &fsmpb.Command_Recovered{Recovered: &fsmpb.Recovered{Id: id.Node, Skip: skip}}})
	if err != nil {
		return err
	}
	return store.StoreLog(&raft.Log{Index: list[0].Index + 1, Term: list[0].Term, Type: raft.LogCommand, Data: data})
}
