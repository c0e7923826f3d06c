package meta

import (
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"

	"github.com/google/uuid"

	"pstorage/internal/smallfile"
	"pstorage/meta/discovery"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/consensus"
	"pstorage/meta/networks"
)

// Files in a metadata server's folder; part of the format.
const (
	identityFile = "mds.json"            // identity, below
	raftFile     = consensus.LogFile     // package raftstore
	machineFile  = consensus.MachineFile // package fsm; recreated at each start
	snapshotDir  = consensus.SnapshotDir // of Raft
	lockFile     = "lock"
	keyFile      = "secret.key"         // the key that secrets are sealed with: 64 hexadecimal digits; nowhere else
	peersFile    = "peers.json"         // client addresses of the other metadata servers in the last run: a JSON list of strings
	removedFile  = "removed"            // exists once the server has learned that it was removed from the cluster
	routesFile   = consensus.RoutesFile // addresses of metadata servers that have moved, until Raft's configuration has them

	networksFile   = "networks.json"   // the cluster's networks, as the state last said (datadir_networks.go)
	protectionFile = "protection.json" // who may connect, as the state last said (auth_protection.go)
)

// IsOwnFile reports whether a name in a metadata server's directory belongs to the server.
func IsOwnFile(name string) bool {
	return slices.Contains([]string{identityFile, raftFile, machineFile, snapshotDir, lockFile, keyFile, peersFile, removedFile, routesFile,
		networksFile, protectionFile, consoleFile, spareFile, consensus.SeenFile, consensus.VerifyingFile, consensus.ChunkServersFile}, name)
}

const (
	// identityFormat is the version of identityFile. Part of the format.
	identityFormat = 1
	// passwordRounds is the work that one guess of the password costs.
	passwordRounds = 200_000
	saltSize       = 16
	hashSize       = 32
)

// identity tells which metadata server of which cluster a folder belongs to. It is a JSON file, of
// which only the address ever changes.
type identity struct {
	Format         int       `json:"format"`
	Cluster        string    `json:"cluster"`
	ClusterID      uuid.UUID `json:"cluster_id"`
	Node           uint64    `json:"node"`    // its number among the cluster's metadata servers
	Address        string    `json:"address"` // for other metadata servers
	PasswordSalt   []byte    `json:"password_salt,omitempty"`
	PasswordHash   []byte    `json:"password_hash,omitempty"` // PBKDF2, SHA-256
	PasswordRounds uint32    `json:"password_rounds,omitempty"`
	Founder        *founder  `json:"founder,omitempty"`
	Standby        bool      `json:"standby,omitempty"` // see JoinOptions
	Sum            uint32    `json:"sum,omitempty"`     // older versions write none
}

// sum is the checksum of the fields that a server uses at every start. Part of the format.
func (id *identity) sum() uint32 {
	return crc32.ChecksumIEEE(fmt.Appendf(nil, "%s %s %d %s %x %x %d %t", id.Cluster, id.ClusterID, id.Node, id.Address,
		id.PasswordSalt, id.PasswordHash, id.PasswordRounds, id.Standby))
}

// CreateOptions describe a new cluster.
type CreateOptions struct {
	Cluster  string // its name
	Password string // nodes join with it
	Address  string // IP:PORT of this first metadata server for the others
	Closed   bool   // from the start, only nodes that prove their identity are served
	Networks networks.Texts
	Founder  *Founder // of a closed cluster; nil: every machine joins later
}

// Create makes the folder of a new cluster's first metadata server. The folder must be empty or not
// there.
func Create(dir string, o CreateOptions) error {
	if err := discovery.CheckName(o.Cluster); err != nil {
		return err
	}
	lock, err := newFolder(dir)
	if err != nil {
		return err
	}
	defer lock.Release()
	id, err := newIdentity(o)
	if err != nil {
		return err
	}
	return orNothing(dir, func() error {
		if err := bootstrap(dir, id); err != nil {
			return err
		}
		if _, err := makeKey(dir); err != nil {
			return err
		}
		if o.Closed {
			if err := createClosed(dir, id, o.Founder); err != nil {
				return err
			}
		}
		if o.Networks != (networks.Texts{}) {
			if err := give(dir, o.Networks); err != nil {
				return err
			}
		}
		return writeIdentity(dir, id)
	})
}

func newIdentity(o CreateOptions) (*identity, error) {
	id := &identity{Format: identityFormat, Cluster: o.Cluster, ClusterID: uuid.New(), Node: 1, Address: o.Address}
	p, err := hashPassword(o.Password)
	id.PasswordSalt, id.PasswordHash, id.PasswordRounds = p.Salt, p.Hash, p.Rounds
	return id, err
}

// hashPassword returns no hash for the empty password.
func hashPassword(password string) (p *fsmpb.SetPassword, err error) {
	if password == "" {
		return &fsmpb.SetPassword{}, nil
	}
	p = &fsmpb.SetPassword{Salt: make([]byte, saltSize), Rounds: passwordRounds}
	_, _ = rand.Read(p.Salt) // never fails
	p.Hash, err = pbkdf2.Key(sha256.New, password, p.Salt, passwordRounds, hashSize)
	return p, err
}

// writeIdentity writes the file durably and atomically. It comes last: a folder without it has no
// metadata server.
func writeIdentity(dir string, id *identity) error {
	id.Sum = id.sum()
	data, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return err
	}
	return writeWhole(dir, identityFile, data)
}

// ClusterOf returns the name of the cluster that the folder's metadata server was made for. It
// fails with ErrNoServer if there is none.
func ClusterOf(dir string) (string, error) {
	id, err := readIdentity(dir)
	if err != nil {
		return "", err
	}
	return id.Cluster, nil
}

// Identity names the metadata server of a directory.
type Identity struct {
	Cluster   string
	ClusterID uuid.UUID
	Server    uint64
	Removed   bool // the server has learned that it was removed from the cluster
}

// IdentityOf returns the identity of a directory's metadata server. It fails with ErrNoServer if
// there is none.
func IdentityOf(dir string) (Identity, error) {
	id, err := readIdentity(dir)
	if err != nil {
		return Identity{}, err
	}
	_, err = os.Stat(filepath.Join(dir, removedFile))
	return Identity{id.Cluster, id.ClusterID, id.Node, err == nil}, nil
}

// HasLog reports whether a directory has the log and the key of a metadata server, even if it has
// lost the identity.
func HasLog(dir string) bool {
	_, errLog := os.Stat(filepath.Join(dir, raftFile))
	_, errKey := os.Stat(filepath.Join(dir, keyFile))
	return errLog == nil && errKey == nil
}

func readIdentity(dir string) (*identity, error) {
	data, err := smallfile.Read(filepath.Join(dir, identityFile), smallfile.DefaultLimit)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", dir, ErrNoServer)
	}
	if err != nil {
		return nil, fmt.Errorf("read identity: %w", err)
	}
	return parseIdentity(data)
}

func parseIdentity(data []byte) (*identity, error) {
	id := &identity{}
	if err := json.Unmarshal(data, id); err != nil {
		return nil, fmt.Errorf("%s: %w: %v", identityFile, ErrIdentity, err)
	}
	if id.Format != identityFormat || id.Node == 0 || discovery.CheckName(id.Cluster) != nil {
		return nil, fmt.Errorf("%s: format %d, node %d, cluster %q: %w", identityFile, id.Format, id.Node, id.Cluster, ErrIdentity)
	}
	if id.Sum != 0 && id.Sum != id.sum() {
		return nil, fmt.Errorf("%s: %w: checksum mismatch", identityFile, ErrIdentity)
	}
	return id, nil
}

// bootstrap makes this server the only member of a new cluster.
func bootstrap(dir string, id *identity) error {
	return consensus.Bootstrap(dir, consensus.ServerID(id.Node), id.Address)
}
