package trust

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"pstorage/internal/lockfile"
	"pstorage/internal/smallfile"
	"pstorage/meta/discovery"
)

// FileName is that of the credentials, in the cluster's folder below etc. Part of the format.
const FileName = "auth_digest.key"

// ownerAndGroup are the most permissions that the file may have. It is made with fewer: for its
// owner alone.
const ownerAndGroup = 0o640

// File is where a machine keeps its credentials for a cluster. It is read again whenever it has
// been replaced, so that what one process renews, all others use with their next connection.
type File struct {
	path    string
	cluster string
	log     *slog.Logger

	mu      sync.Mutex
	loaded  *Credentials
	version fs.FileInfo // of the file when it was looked at last
}

// NewFile returns the machine's file for the cluster, which need not be there.
func NewFile(paths discovery.Layout, log *slog.Logger) *File {
	return &File{path: filepath.Join(paths.Etc, FileName), cluster: paths.Cluster, log: log}
}

// Credentials returns what is in the file now. If that cannot be read any more, it returns what was
// there before, and logs why: a daemon goes on.
func (f *File) Credentials() (*Credentials, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now, err := os.Stat(f.path)
	if err == nil && f.loaded != nil && sameVersion(now, f.version) {
		return f.loaded, nil
	}
	loaded, err := f.read()
	if err == nil {
		f.loaded, f.version = loaded, now
		return loaded, nil
	}
	if f.loaded == nil {
		return nil, err
	}
	if !sameVersion(now, f.version) { // else it has been said
		f.log.Warn("cannot reload the host credentials; using the previous ones", "error", err)
		f.version = now
	}
	return f.loaded, nil
}

// sameVersion tells whether a file is the same and unchanged; nil stands for none.
func sameVersion(a, b fs.FileInfo) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size() && a.Mode() == b.Mode()
}

func (f *File) read() (*Credentials, error) {
	file, err := os.Open(f.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%w for cluster %s: run pstorage -c %s auth-node", ErrNoCredentials, f.cluster, f.cluster)
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("%w: read access to %s is required", ErrNoRight, f.path)
	case err != nil:
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	if info.Mode().Perm()&^ownerAndGroup != 0 {
		return nil, fmt.Errorf("%w: %s has mode %04o: run chmod 600 %s", ErrPermissions, f.path, info.Mode().Perm(), f.path)
	}
	text, err := io.ReadAll(io.LimitReader(file, maxFile+1))
	if err != nil {
		return nil, err
	}
	c, err := ParseCredentials(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: run pstorage -c %s auth-node again", f.path, err, f.cluster)
	}
	return c, nil
}

// Write replaces the credentials, whole and durable or not at all. Who could read the file before
// still can. If several do so at once, the last one counts.
func (f *File) Write(c *Credentials) error {
	text, err := c.Encode()
	if err != nil {
		return err
	}
	folder := filepath.Dir(f.path)
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return fmt.Errorf("write credentials: %w", err)
	}
	return smallfile.ReplaceWith(f.path, text, f.likeBefore)
}

// likeBefore gives a file the group and the permissions of the one that it is to replace.
func (f *File) likeBefore(file *os.File) error {
	old, err := os.Stat(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if owner, ok := old.Sys().(*syscall.Stat_t); ok {
		err = file.Chown(int(owner.Uid), int(owner.Gid))
	}
	return errors.Join(err, file.Chmod(old.Mode().Perm()&ownerAndGroup))
}

// Renew replaces the credentials if they are due. Their successors come from ask, which has the
// request signed. Many processes of a machine may call this: one of them does it, and the others
// find it done.
func (f *File) Renew(due func(*Credentials) bool, ask func(*Request) (*Credentials, error)) error {
	if c, err := f.Credentials(); err != nil || !due(c) {
		return err
	}
	lock, err := lockfile.Take(f.path + ".lock")
	if errors.Is(err, lockfile.ErrHeld) {
		return nil
	}
	if err != nil {
		return err
	}
	defer lock.Release()
	old, err := f.Credentials()
	if err != nil || !due(old) { // another was quicker
		return err
	}
	request, err := NewRequest()
	if err != nil {
		return err
	}
	successor, err := ask(request)
	if err != nil {
		return fmt.Errorf("renew the certificate of %v, valid until %s: %w", old.Identity, day(old.Certificate.NotAfter), err)
	}
	if successor.Identity.Cluster != old.Identity.Cluster || successor.Identity.Node != old.Identity.Node {
		return fmt.Errorf("%w: the new credentials belong to %v in cluster %v", ErrCredentials, successor.Identity, successor.Identity.Cluster)
	}
	return f.Write(successor)
}
