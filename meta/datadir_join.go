package meta

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/google/uuid"

	"pstorage/internal/lockfile"
	"pstorage/internal/smallfile"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/networks"
	"pstorage/meta/raft/raftstore"
)

// JoinOptions describe a metadata server that joins a cluster.
type JoinOptions struct {
	Cluster  string
	Password string
	Address  string          // IP:PORT of the new server for the others
	Networks networks.Texts  // that the cluster has
	MDS      []string        // client addresses of metadata servers that the cluster has
	Reach    []client.Option // how they are reached (tests)
	// MaxMembers makes Join fail with codes.ResourceExhausted if the cluster already has that many
	// metadata servers; 0: no limit.
	MaxMembers uint32
	// Standby makes the server follow the log without a vote, until that vote completes a set of
	// three. Two voters would tolerate no failure, and four no more than three.
	Standby bool
}

// nonceSize is the size of what a join is known by.
const nonceSize = 16

// Join makes the folder of a further metadata server of a cluster, which must run, and returns the
// server's number. The folder must be empty or not there. The server becomes part of the cluster
// when it is started.
func Join(ctx context.Context, dir string, o JoinOptions) (number uint64, err error) {
	if err := discovery.CheckName(o.Cluster); err != nil {
		return 0, err
	}
	clientAddress, err := nextPort(o.Address)
	if err != nil {
		return 0, err
	}
	lock, err := newFolder(dir)
	if err != nil {
		return 0, err
	}
	defer lock.Release()
	c, err := client.New(o.MDS, o.Reach...)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	in := &metapb.JoinMdsRequest{Cluster: o.Cluster, Password: o.Password, Address: o.Address, ClientAddress: clientAddress, Version: Version, Level: fsm.Level,
		Nonce: make([]byte, nonceSize), MaxMembers: o.MaxMembers}
	if _, err := rand.Read(in.Nonce); err != nil {
		return 0, err
	}
	reply, err := c.JoinMds(ctx, in)
	if err != nil {
		return 0, err
	}
	return reply.Id, orNothing(dir, func() error { return makeJoined(dir, o, reply) })
}

// orNothing fills a folder from newFolder. If that fails, as on a full disk, what was made goes, so
// that another attempt finds the folder empty.
func orNothing(dir string, fill func() error) error {
	err := fill()
	if err == nil {
		return nil
	}
	entries, listErr := os.ReadDir(dir)
	err = errors.Join(err, listErr)
	for _, e := range entries {
		if e.Name() != lockFile {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// makeJoined fills the folder: an empty log, and last the identity.
func makeJoined(dir string, o JoinOptions, reply *metapb.JoinMdsReply) error {
	cluster, err := uuid.FromBytes(reply.ClusterId)
	if err != nil || reply.Id == 0 {
		return fmt.Errorf("the cluster returned server ID %d and cluster ID %x: %w", reply.Id, reply.ClusterId, ErrIdentity)
	}
	store, err := raftstore.Open(filepath.Join(dir, raftFile))
	if err != nil {
		return err
	}
	if err := store.Close(); err != nil {
		return err
	}
	if err := writePeers(dir, reply.ClientAddresses); err != nil {
		return err
	}
	if len(reply.Key) > 0 { // else the server is handed it later (members_presence.go)
		if err := writeKey(dir, reply.Key); err != nil {
			return err
		}
	}
	if len(reply.Protection) > 0 {
		if _, err := parseJudgement(reply.Protection); err != nil {
			return err
		}
		if err := writeWhole(dir, protectionFile, reply.Protection); err != nil {
			return err
		}
	}
	if err := (networksKept{Texts: o.Networks}).save(dir); err != nil {
		return err
	}
	return writeIdentity(dir, &identity{Format: identityFormat, Cluster: o.Cluster, ClusterID: cluster, Node: reply.Id, Address: o.Address,
		Standby: o.Standby})
}

// newFolder makes the folder if it is not there, refuses one that holds something, and locks it:
// two that fill it at once would take what the other has made.
func newFolder(dir string) (*lockfile.Lock, error) {
	if err := emptyDir(dir); err != nil {
		return nil, err
	}
	lock, err := lockfile.Take(filepath.Join(dir, lockFile))
	if err != nil {
		return nil, err
	}
	if err := emptyDir(dir); err != nil { // another was quicker
		lock.Release()
		return nil, err
	}
	return lock, nil
}

// emptyDir fails if there is more in the folder than a lock file.
func emptyDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create metadata server: %w", err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("create metadata server: %w", err)
	}
	if slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != lockFile }) {
		return fmt.Errorf("create metadata server in %s: %w", dir, ErrNotEmpty)
	}
	return nil
}

// writeWhole makes a file appear whole and durable, or not at all.
func writeWhole(dir, name string, data []byte) error {
	return smallfile.Replace(filepath.Join(dir, name), append(data, '\n'), 0o600)
}
