package discovery

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"pstorage/internal/smallfile"
)

// machineIDSize is how many random bytes an identity has.
const machineIDSize = 8

// ErrMachineID: the file for the machine's identity has no valid one.
var ErrMachineID = errors.New("invalid host ID: expected 16 hexadecimal digits")

// machineFile holds the identity that this machine has in all its clusters:
// ROOT/var/lib/pstorage/host.id, 16 hexadecimal digits. No cluster has such a name.
func (l Layout) machineFile() string {
	dir := l.Lib
	if l.Cluster != "" {
		dir = filepath.Dir(dir)
	}
	return filepath.Join(dir, "host.id")
}

// MachineID returns the identity of this machine, which does not depend on its name. The first call
// creates it. A copy of the machine has the same one, until it gets one of its own
// (RenewMachineID).
func MachineID(paths Layout) (string, error) {
	id, err := readMachineID(paths)
	if !errors.Is(err, fs.ErrNotExist) {
		return id, err
	}
	if err := makeMachineID(paths, os.Link); err != nil && !errors.Is(err, fs.ErrExist) { // another process was faster
		return "", err
	}
	return readMachineID(paths)
}

// RenewMachineID gives this machine a new identity.
func RenewMachineID(paths Layout) (string, error) {
	if err := makeMachineID(paths, os.Rename); err != nil {
		return "", err
	}
	return readMachineID(paths)
}

func readMachineID(paths Layout) (string, error) {
	text, err := smallfile.ReadText(paths.machineFile(), maxList)
	if err != nil {
		return "", err
	}
	id := strings.TrimSpace(text)
	if raw, err := hex.DecodeString(id); err != nil || len(raw) != machineIDSize {
		return "", fmt.Errorf("%s: %w (delete the file to generate a new one)", paths.machineFile(), ErrMachineID)
	}
	return id, nil
}

// makeMachineID writes an identity durably to a temporary file, and calls put to give that the
// final name.
func makeMachineID(paths Layout, put func(from, to string) error) error {
	dir := filepath.Dir(paths.machineFile())
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, ".host.id-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = fmt.Fprintln(f, hex.EncodeToString(randomBytes(machineIDSize)))
	if err := errors.Join(err, f.Chmod(0o644), f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := put(f.Name(), paths.machineFile()); err != nil {
		return err
	}
	return smallfile.SyncDir(dir)
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}
