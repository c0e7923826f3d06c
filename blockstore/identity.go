package blockstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"pstorage/internal/lockfile"
	"pstorage/internal/smallfile"
)

const (
	identityFile = "client"      // "UUID INCARNATION[ PLACE]\n"
	identityLock = "client.lock" // flocked while the identity is in use
	bootFile     = "/proc/sys/kernel/random/boot_id"
)

// Identity names a client. ID survives the client's restarts, Incarnation rises with each. The
// process that uses an identity holds a lock on its file, so that no two processes share one. So a
// restarted daemon can take its own leases back at once.
type Identity struct {
	ID          [16]byte
	Incarnation uint64
	// Place changes with every boot of the machine and every copy of the folder.
	Place string
	lock  *os.File
}

// LoadIdentity loads the identity kept in dir, and locks it. It creates one at the first start.
func LoadIdentity(dir string) (Identity, error) { return loadIdentity(dir, false) }

// LoadPlacedIdentity is LoadIdentity for a folder that may be copied while the identity is in use,
// perhaps with the whole machine. The lock does not stop the process in the copy, which would take
// the leases of the live one for its own. So this identity is valid only until the machine boots
// again, and only in this folder. After that the client gets a new one, and has to wait for the
// leases of the old one like any other client. So it does if the identity cannot be stored.
func LoadPlacedIdentity(dir string) (Identity, error) { return loadIdentity(dir, true) }

func loadIdentity(dir string, placed bool) (Identity, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return Identity{}, fmt.Errorf("client identity: %w", err)
	}
	lock, err := lockFile(filepath.Join(dir, identityLock))
	if err != nil {
		return Identity{}, fmt.Errorf("client identity in %s: %w", dir, err)
	}
	id, err := nextIncarnation(dir, placeOf(lock), placed, smallfile.Replace)
	if err != nil {
		lock.Close()
		return Identity{}, fmt.Errorf("client identity in %s: %w", dir, err)
	}
	id.lock = lock
	return id, nil
}

// Release gives up the lock.
func (id *Identity) Release() error {
	if id.lock == nil {
		return nil
	}
	lock := id.lock
	id.lock = nil
	return lock.Close()
}

// placeOf identifies the machine's last boot and the lock file, which is never replaced. Both are
// needed: containers share a boot, and a copied disk has the same inode numbers.
func placeOf(lock *os.File) string {
	boot, _ := os.ReadFile(bootFile)
	var file unix.Stat_t
	_ = unix.Fstat(int(lock.Fd()), &file) // cannot fail for an open file
	return fmt.Sprintf("%s/%x/%x", strings.TrimSpace(string(boot)), file.Dev, file.Ino)
}

func lockFile(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	if err := lockfile.TryLock(f); err != nil {
		f.Close()
		if errors.Is(err, lockfile.ErrHeld) {
			return nil, ErrIdentityInUse
		}
		return nil, err
	}
	return f, nil
}

// nextIncarnation reads the identity, raises the incarnation, and stores it before the client uses
// it.
func nextIncarnation(dir, place string, placed bool, store func(string, []byte, os.FileMode) error) (Identity, error) {
	path := filepath.Join(dir, identityFile)
	text, err := smallfile.Read(path, smallfile.DefaultLimit)
	id := Identity{ID: uuid.New()}
	if err == nil {
		id, err = parseIdentity(string(text))
	} else if errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	if err != nil {
		return Identity{}, err
	}
	if placed && id.Place != place {
		id = Identity{ID: uuid.New()}
	}
	id.Place = place
	id.Incarnation++
	err = store(path, fmt.Appendf(nil, "%s %d %s\n", uuid.UUID(id.ID), id.Incarnation, id.Place), 0o644)
	if err != nil && placed { // a full disk must not keep a front end from starting
		return Identity{ID: uuid.New(), Incarnation: 1, Place: place}, nil
	}
	return id, err
}

func parseIdentity(text string) (Identity, error) {
	var name string
	var id Identity
	if _, err := fmt.Sscanf(strings.TrimSpace(text), "%s %d", &name, &id.Incarnation); err != nil {
		return Identity{}, fmt.Errorf("%w: %q", ErrIdentity, text)
	}
	if fields := strings.Fields(text); len(fields) > 2 {
		id.Place = fields[2]
	}
	u, err := uuid.Parse(name)
	if err != nil {
		return Identity{}, fmt.Errorf("%w: %q", ErrIdentity, text)
	}
	id.ID = u
	return id, nil
}
