// Package lockfile has the project's file locks. All are flock(2) locks, which end with the process
// however it ends. Take and Held work on a lock file, which keeps two processes from using one
// directory. TryLock, TryRLock and Await lock a file or device that the caller has open.
//
// # Format
//
// A lock file holds the PID of its holder, in decimal, and a newline, for the error message of the
// next process. The PID may be missing.
package lockfile

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/gofrs/flock"

	"golang.org/x/sys/unix"

	"pstorage/internal/retry"
	"pstorage/internal/smallfile"
)

// ErrHeld means that another process holds the lock.
var ErrHeld = errors.New("in use by another process")

// Held takes the lock for an instant to test it, so Take tries several times.
const (
	lockTries    = 50
	lockInterval = time.Millisecond
)

// awaitInterval is how often Await tries the lock.
const awaitInterval = 50 * time.Millisecond

// Lock is held until Release or the end of the process.
type Lock struct{ flock *flock.Flock }

// Take locks the file at path, and creates it if it does not exist.
func Take(path string) (*Lock, error) {
	const mode = 0o600 // a process that can open the file can lock it
	lock := flock.New(path, flock.SetFlag(os.O_RDWR|os.O_CREATE), flock.SetPermissions(mode))
	for range lockTries {
		locked, err := lock.TryLock()
		if _, named := errors.AsType[*fs.PathError](err); named {
			return nil, fmt.Errorf("lock: %w", err)
		} else if err != nil {
			return nil, fmt.Errorf("lock %s: %w", path, err)
		}
		if locked {
			_ = os.WriteFile(path, fmt.Appendln(nil, os.Getpid()), mode) // fails on a full disk
			return &Lock{lock}, nil
		}
		time.Sleep(lockInterval)
	}
	if pid := holder(path); pid != 0 {
		return nil, fmt.Errorf("%s: %w (process %d)", path, ErrHeld, pid)
	}
	return nil, fmt.Errorf("%s: %w", path, ErrHeld)
}

// Release releases the lock. It does not remove the file: otherwise two processes could hold locks
// on different files of the same name.
func (l *Lock) Release() {
	if l.flock.Locked() { // after an earlier Release, the PID is another holder's
		_ = os.Truncate(l.flock.Path(), 0)
	}
	_ = l.flock.Unlock()
}

// Held reports whether a process holds the lock at path, and its PID, or 0 if that is unknown.
func Held(path string) (pid int, held bool) {
	lock := flock.New(path, flock.SetFlag(os.O_RDONLY))
	defer lock.Close()
	if locked, err := lock.TryRLock(); locked || err != nil {
		return 0, false
	}
	return holder(path), true
}

func holder(path string) int {
	text, _ := smallfile.Read(path, 24)
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return pid
}

// TryLock locks an open file exclusively until it is closed, or fails with ErrHeld. Package flock
// cannot do this, because it opens the file itself and hides the descriptor.
func TryLock(file *os.File) error { return try(file, unix.LOCK_EX) }

// TryRLock is TryLock for a shared lock. It also downgrades an exclusive lock.
func TryRLock(file *os.File) error { return try(file, unix.LOCK_SH) }

func try(file *os.File, how int) error {
	err := unix.Flock(int(file.Fd()), how|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrHeld
	}
	return err
}

// Await repeats TryLock. It fails with ErrHeld after the timeout, or when ctx ends.
func Await(ctx context.Context, file *os.File, timeout time.Duration) error {
	for end := time.Now().Add(timeout); ; {
		if err := TryLock(file); !errors.Is(err, ErrHeld) || time.Now().After(end) || retry.Sleep(ctx, awaitInterval) != nil {
			return err
		}
	}
}
