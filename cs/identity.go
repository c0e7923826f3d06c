package cs

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"pstorage/internal/lockfile"
	"pstorage/internal/smallfile"
)

const (
	identityName   = "identity"
	lockName       = "lock"
	storeName      = "store"
	committedName  = "seen"
	identityFormat = 1
	identityMax    = 64 << 10
)

// Identity names a chunk server and its cluster. It never changes.
type Identity struct {
	Cluster   string
	ClusterID [16]byte
	Server    uint32
	Host      string
	Tier      uint32 // 0 if version 0.4 created the server
}

// identityFile is the stored form of an Identity. Part of the format.
type identityFile struct {
	Format    int    `json:"format"`
	Cluster   string `json:"cluster"`
	ClusterID string `json:"cluster_id"`
	Server    uint32 `json:"server"`
	Host      string `json:"host"`
	Tier      uint32 `json:"tier,omitempty"` // not in the sum, which older versions compute without it
	Sum       uint32 `json:"sum,omitempty"`
}

func (f identityFile) sum() uint32 {
	f.Sum, f.Tier = 0, 0
	b, err := json.Marshal(f)
	if err != nil {
		panic(err) // plain fields always encode
	}
	return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))
}

func encodeIdentity(id Identity) []byte {
	f := identityFile{Format: identityFormat, Cluster: id.Cluster, ClusterID: hex.EncodeToString(id.ClusterID[:]),
		Server: id.Server, Host: id.Host, Tier: id.Tier}
	f.Sum = f.sum()
	b, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		panic(err) // plain fields always encode
	}
	return append(b, '\n')
}

func decodeIdentity(b []byte) (id Identity, err error) {
	var f identityFile
	if err := json.Unmarshal(b, &f); err != nil {
		return id, fmt.Errorf("%w: %w", ErrIdentity, err)
	}
	if f.Format != identityFormat {
		return id, fmt.Errorf("%w: unsupported format %d", ErrIdentity, f.Format)
	}
	if f.Sum != f.sum() {
		return id, fmt.Errorf("%w: checksum mismatch", ErrIdentity)
	}
	raw, err := hex.DecodeString(f.ClusterID)
	if err != nil || len(raw) != len(id.ClusterID) || f.Server == 0 {
		return id, fmt.Errorf("%w: invalid IDs", ErrIdentity)
	}
	copy(id.ClusterID[:], raw)
	id.Cluster, id.Server, id.Host, id.Tier = f.Cluster, f.Server, f.Host, f.Tier
	return id, nil
}

// LoadIdentity reads the identity of the chunk server in dir.
func LoadIdentity(dir string) (Identity, error) {
	name := filepath.Join(dir, identityName)
	info, err := os.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return Identity{}, fmt.Errorf("%s: %w", dir, ErrNoIdentity)
	}
	if err != nil {
		return Identity{}, err
	}
	if info.Size() > identityMax {
		return Identity{}, fmt.Errorf("%s: %w: unexpected size of %d bytes", name, ErrIdentity, info.Size())
	}
	b, err := smallfile.Read(name, smallfile.DefaultLimit)
	if err != nil {
		return Identity{}, err
	}
	id, err := decodeIdentity(b)
	if err != nil {
		return Identity{}, fmt.Errorf("%s: %w", name, err)
	}
	return id, nil
}

// saveIdentity writes the identity file.
func saveIdentity(dir string, id Identity) error {
	return smallfile.Replace(filepath.Join(dir, identityName), encodeIdentity(id), 0o600)
}

// Stopped calls do with the folder of a stopped chunk server's store, and keeps the server from
// starting meanwhile.
func Stopped(dir string, do func(at string) error) error {
	if _, err := LoadIdentity(dir); err != nil {
		return err
	}
	lock, err := lockfile.Take(filepath.Join(dir, lockName))
	if errors.Is(err, lockfile.ErrHeld) {
		return fmt.Errorf("%w; stop the chunk server first", err)
	}
	if err != nil {
		return err
	}
	defer lock.Release()
	return do(filepath.Join(dir, storeName))
}

// ChunksDir returns the directory with the chunk files of the server in dir.
func ChunksDir(dir string) string { return filepath.Join(dir, storeName, "chunks") }

// IsOwnFile reports whether a chunk server creates an entry with this name in its directory.
func IsOwnFile(name string) bool {
	return slices.Contains([]string{identityName, lockName, storeName, committedName, protectionName, speedName, portName}, name)
}
