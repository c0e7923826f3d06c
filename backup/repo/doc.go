// Package repo implements the backup repository: deduplicated, compressed, encrypted and
// authenticated backups of block devices in an object store. docs/internals/backup.md describes the
// format and explains why pruning is safe.
//
// # DESIGN
//
// A backup is a manifest that names the root of a tree. The tree maps each non-zero block to a blob
// in a pack, and to at most one patch. A reference contains the blob's location, so there is no
// index of the whole repository to load, and an incremental backup reuses unchanged subtrees
// without reading them.
//
// Invariants:
//
//   - Objects are written once. Only Delete and Prune remove any.
//   - A manifest is written after everything that it references is durable.
//   - Every blob is authenticated and compared with its keyed hash before its data is returned.
//   - A backup references existing data only after it has written a pin for that data, and has then
//     seen that the data is still retained. Prune honors every pin. So garbage never becomes live
//     again, and a prune may be arbitrarily slow, be interrupted, or overlap with another.
//   - A pack is deleted only if it is garbage, or if a smaller version of it has been verified.
//   - Readers take no lock, and write only the mark of a damaged pack. They follow a pack to its
//     current version.
//
// A Repository is safe for concurrent use. It has no goroutines between calls.
package repo

import (
	"encoding/hex"
	"errors"
	"fmt"
)

const (
	// BlockSize is the unit of deduplication. It is part of the format.
	BlockSize = 1 << 20
	// MaxVolumeSize is the size of the largest device that a backup can hold.
	MaxVolumeSize = BlockSize << (treeLevels * fanoutBits)
	// MaxMetadata is the size limit of Description.Metadata.
	MaxMetadata = 1 << 20

	// parallelRequests is how many small requests are sent to the store at a time.
	parallelRequests = 16
)

// Errors that callers handle differently. The errors of package objects are passed on as well.
var (
	ErrPassword     = errors.New("the repository password is wrong")
	ErrNoRepository = errors.New("no backup repository exists at this location")
	ErrInitialized  = errors.New("a backup repository already exists at this location")
	ErrVersion      = errors.New("the repository format is not supported; upgrade pstorage")
	ErrDamaged      = errors.New("the repository is damaged")
	ErrNoBackup     = errors.New("the backup does not exist")
	ErrBusy         = errors.New("another prune is running")
)

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

// ID identifies a repository, a backup, a snapshot or a group of backups.
type ID [16]byte

// String returns 32 hexadecimal digits.
func (id ID) String() string { return hex.EncodeToString(id[:]) }

// MarshalText implements encoding.TextMarshaler.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *ID) UnmarshalText(text []byte) error {
	decoded, err := hex.DecodeString(string(text))
	if err != nil || len(decoded) != len(id) {
		return fmt.Errorf("invalid ID %q", text)
	}
	*id = ID(decoded)
	return nil
}
