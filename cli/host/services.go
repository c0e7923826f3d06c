// Package host manages this host's part of a cluster: the list of its servers, their directories,
// addresses and systemd units, and its mounts.
package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gofrs/flock"

	"pstorage/cli/cmdutil"
	"pstorage/internal/smallfile"
	"pstorage/meta"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
)

// ReportSockets is the directory of the sockets through which the daemons on this machine make
// reports.
func ReportSockets(env *cmdutil.Env, cluster string) string {
	return filepath.Join(discovery.Paths(env.Root(), cluster).Run, "report")
}

// UnreachableHint returns what this host knows about why metadata servers do not answer.
func UnreachableHint(env *cmdutil.Env, s client.Silence) (text string) {
	if len(s.Silent) == s.Known {
		text = pathOf(env.Layout(), s.Silent)
	}
	return text + fullMetadataDisks(env)
}

// fullMetadataDisks names this host's metadata servers whose disks are full. Without a quorum no
// server can report that.
func fullMetadataDisks(env *cmdutil.Env) (text string) {
	all, _ := ReadServices(env.Layout()) // it only adds a hint
	for _, s := range all {
		if s.Kind == "mds" && meta.DiskIsFull(s.Dir) {
			text += fmt.Sprintf("; the disk of metadata server %d on this host is full, so free some space in %s and start mdsd", s.ID, s.Dir)
		}
	}
	return text
}

// LockName is the name of the file in a server's directory that its daemon locks.
const LockName = "daemon.lock"

// Service is a line of services.list: a server that was made on this machine.
type Service struct {
	Kind string `json:"type"` // mds or cs
	ID   uint64 `json:"id"`
	Dir  string `json:"path"`
	// Running says that its daemon runs. PID is the daemon's process id. It is 0 if there is none,
	// or if it could not be saved, as on a full disk.
	Running bool `json:"running"`
	PID     int  `json:"pid"`
	// State is the state of a chunk server in the cluster; empty if the cluster was not asked, or
	// does not answer.
	State string `json:"state,omitempty"`
}

// ServicesFile returns the path of the list of this host's servers.
func ServicesFile(l discovery.Layout) string { return filepath.Join(l.Etc, "services.list") }

// RecordService records a new server, so that list-services and the service manager find it.
func RecordService(l discovery.Layout, s Service) error {
	return withServices(l, func(path string) error { return AppendLine(path, s.line()) })
}

// ForgetService removes the lines of a directory, and reports whether there were any.
func ForgetService(l discovery.Layout, dir string) (forgotten bool, err error) {
	err = withServices(l, func(path string) error {
		text, err := smallfile.ReadText(path, smallfile.DefaultLimit)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		kept := withoutService(text, dir)
		if err != nil || kept == text {
			return err
		}
		forgotten = true
		return replaceFile(path, kept)
	})
	return forgotten && err == nil, err
}

// MoveService gives a listed server another directory. After a crash, exactly one of the two
// directories is listed.
func MoveService(l discovery.Layout, s Service, to string) error {
	return withServices(l, func(path string) error {
		text, err := smallfile.ReadText(path, smallfile.DefaultLimit)
		if err != nil {
			return err
		}
		kept := withoutService(strings.TrimSuffix(text, "\n")+"\n", s.Dir)
		s.Dir = to
		return replaceFile(path, kept+s.line()+"\n")
	})
}

// withoutService returns the text of services.list without the lines of a directory.
func withoutService(text, dir string) string {
	return strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(text)), func(line string) bool {
		s, ok := parseService(strings.TrimRight(line, "\r\n"))
		return ok && s.Dir == dir
	}), "")
}

// withServices lets one process at a time change services.list. It locks the directory, since the
// file may be replaced.
func withServices(l discovery.Layout, change func(path string) error) error {
	if err := os.MkdirAll(l.Etc, 0o755); err != nil {
		return err
	}
	lock := flock.New(l.Etc, flock.SetFlag(os.O_RDONLY))
	if err := lock.Lock(); err != nil {
		return fmt.Errorf("cannot lock %s: %w", l.Etc, err)
	}
	defer lock.Close()
	return change(ServicesFile(l))
}

func (s Service) line() string { return fmt.Sprintf("%s %d %s", s.Kind, s.ID, s.Dir) }

// AppendLine appends a line to a text file, durably. It creates the file and its directory if
// necessary. The last newline may be missing: people edit these files too, and a full disk may have
// cut off a line.
func AppendLine(path, line string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	before, err := smallfile.Read(path, smallfile.DefaultLimit)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	text := smallfile.Text(before)
	if text != "" && !strings.HasSuffix(text, "\n") {
		line = "\n" + line
	}
	if text != string(before) { // UTF-8 cannot be appended to UTF-16
		return replaceFile(path, text+line+"\n")
	}
	file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = file.WriteString(line + "\n")
	return errors.Join(err, file.Sync(), file.Close(), smallfile.SyncDir(filepath.Dir(path)))
}

// ReadServices reads services.list. If several lines have the same directory, the last one counts.
func ReadServices(l discovery.Layout) ([]Service, error) {
	text, err := smallfile.ReadText(ServicesFile(l), smallfile.DefaultLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var found []Service
	for line := range strings.Lines(text) {
		if s, ok := parseService(strings.TrimRight(line, "\r\n")); ok {
			found = append(without(found, s.Dir), s)
		}
	}
	return found, nil
}

func without(list []Service, dir string) []Service {
	return slices.DeleteFunc(list, func(s Service) bool { return s.Dir == dir })
}

func parseService(line string) (s Service, ok bool) {
	kind, rest, _ := strings.Cut(line, " ")
	number, dir, ok := strings.Cut(rest, " ")
	id, err := strconv.ParseUint(number, 10, 64)
	return Service{Kind: kind, ID: id, Dir: dir}, ok && err == nil && !strings.HasPrefix(line, "#")
}

// StateTimeout limits how long list-services waits for a cluster, which it can do without.
const StateTimeout = 2 * time.Second
