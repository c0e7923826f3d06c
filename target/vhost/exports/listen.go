package exports

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
)

// makeDirs creates the directory of the sockets, so that hypervisors can reach it whatever the
// umask is, and the private directory in it.
func makeDirs(dir string) error {
	if path := controlPath(dir); len(path) > maxSocketPath {
		return fmt.Errorf("the path %s exceeds the limit of %d bytes for a socket", path, maxSocketPath)
	}
	if err := makePublicDir(dir); err != nil {
		return err
	}
	return os.MkdirAll(privateDir(dir), 0o700)
}

func makePublicDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makePublicDir(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}

// listen creates a socket that only its owner can connect to. The socket gets its permissions in
// the private directory, and then replaces any that an earlier process has left.
func listen(dir, path string, owner int) (*net.UnixListener, error) {
	temporary := filepath.Join(privateDir(dir), "new")
	if err := os.Remove(temporary); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: temporary, Net: "unix"})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false)
	if err = errors.Join(os.Chmod(temporary, 0o600), os.Chown(temporary, owner, -1)); err == nil {
		err = os.Rename(temporary, path)
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}
