// Package exports manages the vhost-user-blk sockets of one host. The daemon saves them in a file
// of its own, so that it can recreate them at startup without the metadata servers. Commands reach
// the daemon through a control socket.
package exports

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/google/uuid"

	"pstorage/blockstore/block"
)

const (
	// maxExports limits the sockets of a host.
	maxExports = 2048
	// maxSocketPath is the kernel's limit.
	maxSocketPath = 107
)

// Errors that commands report with their own exit codes.
var (
	ErrInvalid     = errors.New("invalid argument")
	ErrNotFound    = errors.New("not found")
	ErrRefused     = errors.New("refused")
	ErrUnavailable = errors.New("unavailable")
)

// kindError is an error of one of those kinds, with its own message.
type kindError struct {
	kind error
	text string
}

func (e *kindError) Error() string { return e.text }
func (e *kindError) Unwrap() error { return e.kind }

func errorf(kind error, format string, args ...any) error {
	return &kindError{kind, fmt.Sprintf(format, args...)}
}

// Ref identifies a volume or a snapshot across renames. It never leads to another one that has
// taken the name.
type Ref struct {
	Name     string    `json:"name"`               // at the time of the export
	UUID     uuid.UUID `json:"uuid,omitzero"`      // of the volume; zero: it is found by Name
	ID       uuid.UUID `json:"id"`                 // block.VolumeInfo.ID
	Snapshot string    `json:"snapshot,omitempty"` // name of the snapshot, whose UUID is ID
}

// Volumes finds and opens volumes for the guests of this host.
type Volumes interface {
	// Identify resolves a name. It fails if this host's guests may not use the volume.
	Identify(ctx context.Context, name string) (Ref, block.VolumeInfo, error)
	// Name returns the current name, together with vhost.ErrDenied if guests may no longer use it.
	Name(context.Context, Ref) (string, error)
	// Open is vhost.Export.Open. The volume's NBD exports cannot reduce the access that was granted.
	Open(ctx context.Context, ref Ref, granted Access) (block.Device, block.VolumeInfo, error)
}

// Options describe a new export.
type Options struct {
	Volume   string `json:"volume"`
	Name     string `json:"name"` // empty: derived from Volume
	ReadOnly bool   `json:"read_only"`
	Owner    int    `json:"owner"` // ID of the user who may connect

	MemorySlots bool `json:"memory_slots,omitempty"` // as in vhost.Export
}

// Export describes an export and its state.
type Export struct {
	Name        string `json:"name"`
	Volume      string `json:"volume"`
	Socket      string `json:"socket"`
	ReadOnly    bool   `json:"read_only"`
	Owner       int    `json:"owner"`
	MemorySlots bool   `json:"memory_slots,omitempty"`
	Connections int    `json:"connections"`
	Problem     string `json:"problem,omitempty"` // why the socket or the volume cannot be opened
}

// Dir returns the directory of a cluster's sockets. It is outside of the cluster's other runtime
// files, because hypervisors may not enter their directory.
func Dir(root, cluster string) string {
	dir := filepath.Join(root, "run/pstorage-vhost", cluster)
	if absolute, err := filepath.Abs(dir); err == nil {
		return absolute
	}
	return dir
}

func socketPath(dir, name string) string { return filepath.Join(dir, name+".sock") }

// privateDir is the directory that only the daemon's user can enter.
func privateDir(dir string) string { return filepath.Join(dir, ".private") }

func controlPath(dir string) string { return filepath.Join(privateDir(dir), "control") }

// validName matches names that need no quoting in a shell, in XML or in QEMU's options.
var validName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.@+-]*$`)

// DefaultName returns the name of a volume's export unless another is given.
func DefaultName(volume string) string {
	return strings.ReplaceAll(strings.TrimPrefix(volume, "/"), "/", "-")
}

func checkName(dir, name string) error {
	if !validName.MatchString(name) {
		return errorf(ErrInvalid, "%q cannot be the name of a socket; use --as with letters, digits and _.@+-", name)
	}
	if path := socketPath(dir, name); len(path) > maxSocketPath {
		return errorf(ErrInvalid, "the path %s exceeds the limit of %d bytes for a socket; use --as with a shorter name", path, maxSocketPath)
	}
	return nil
}
