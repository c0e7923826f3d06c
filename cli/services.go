package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/print"
	"pstorage/meta/discovery"
	"pstorage/meta/lockfile"
	"pstorage/meta/metapb"
	"pstorage/meta/smallfile"
)

// lockName is the name of the file in a server's folder that its daemon locks.
const lockName = "daemon.lock"

// service is a line of services.list: a server that was made on this machine.
type service struct {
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

func servicesFile(l discovery.Layout) string { return filepath.Join(l.Etc, "services.list") }

// recordService records a new server, so that list-services and the service manager find it.
func recordService(l discovery.Layout, s service) error {
	return withServices(l, func(path string) error { return appendLine(path, s.line()) })
}

// forgetService removes the lines of a folder, and reports whether there were any.
func forgetService(l discovery.Layout, dir string) (forgotten bool, err error) {
	err = withServices(l, func(path string) error {
		text, err := smallfile.ReadText(path, smallfile.DefaultLimit)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		kept := strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(text)), func(line string) bool {
			s, ok := parseService(strings.TrimRight(line, "\r\n"))
			return ok && s.Dir == dir
		}), "")
		if err != nil || kept == text {
			return err
		}
		forgotten = true
		return replaceFile(path, kept)
	})
	return forgotten && err == nil, err
}

// withServices lets one process at a time change services.list. It locks the folder, since the file
// may be replaced.
func withServices(l discovery.Layout, change func(path string) error) error {
	if err := os.MkdirAll(l.Etc, 0o755); err != nil {
		return err
	}
	folder, err := os.Open(l.Etc)
	if err != nil {
		return err
	}
	defer folder.Close()
	if err := syscall.Flock(int(folder.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("locking %s: %w", l.Etc, err)
	}
	return change(servicesFile(l))
}

func (s service) line() string { return fmt.Sprintf("%s %d %s", s.Kind, s.ID, s.Dir) }

// appendLine appends a line to a text file, durably. It creates the file and its folder if
// necessary. The last newline may be missing: people edit these files too, and a full disk may have
// cut off a line.
func appendLine(path, line string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	before, err := smallfile.Read(path, smallfile.DefaultLimit)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	text := smallfile.Decode(before)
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

// readServices reads services.list. If several lines have the same folder, the last one counts.
func readServices(l discovery.Layout) ([]service, error) {
	file, err := os.Open(servicesFile(l))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var found []service
	for lines := bufio.NewScanner(smallfile.NewDecoder(file)); lines.Scan(); {
		if s, ok := parseService(lines.Text()); ok {
			found = append(without(found, s.Dir), s)
		}
	}
	return found, nil
}

func without(list []service, dir string) (rest []service) {
	for _, s := range list {
		if s.Dir != dir {
			rest = append(rest, s)
		}
	}
	return rest
}

func parseService(line string) (s service, ok bool) {
	kind, rest, _ := strings.Cut(line, " ")
	number, dir, ok := strings.Cut(rest, " ")
	id, err := strconv.ParseUint(number, 10, 64)
	return service{Kind: kind, ID: id, Dir: dir}, ok && err == nil && !strings.HasPrefix(line, "#")
}

func (a *app) listServicesCommand() *cobra.Command {
	var onlyCS, onlyMDS bool
	cmd := &cobra.Command{
		Use: "list-services", Short: "List the servers made on this machine",
		Long:    "List the cluster's servers that were made on this machine with make-mds and make-cs, their folders, and whether their daemons run.",
		Example: "  pstorage -c pcs1 list-services\n  pstorage -c pcs1 list-services -C\n  pstorage -c pcs1 list-services -M",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if onlyMDS {
				return a.listMDS(cmd)
			}
			if err := a.needCluster(); err != nil {
				return err
			}
			all, err := readServices(a.layout())
			if err != nil {
				return err
			}
			shown := make([]service, 0, len(all))
			for _, s := range all {
				if s.Kind == "cs" || !onlyCS {
					s.PID, s.Running = lockfile.Held(filepath.Join(s.Dir, lockName))
					shown = append(shown, s)
				}
			}
			if onlyCS {
				a.addStates(cmd, shown)
			}
			return a.show(shown, func(w io.Writer) error { return serviceTable(w, shown, onlyCS) })
		},
	}
	cmd.Flags().BoolVarP(&onlyCS, "chunk-servers", "C", false, "chunk servers only, with what the cluster says of them")
	cmd.Flags().BoolVarP(&onlyMDS, "metadata-servers", "M", false, "all metadata servers of the cluster, on whatever machine, with their state and load")
	return cmd
}

// stateTime limits how long list-services waits for a cluster, which it can do without.
const stateTime = 2 * time.Second

// addStates adds the states of chunk servers, if their cluster answers.
func (a *app) addStates(cmd *cobra.Command, services []service) {
	meta, closer, err := a.connect(a)
	if err != nil {
		return
	}
	defer closer.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), min(stateTime, a.timeout))
	defer cancel()
	reply, err := meta.Status(ctx, &metapb.StatusRequest{})
	if err != nil {
		return
	}
	for i := range services {
		for _, s := range reply.GetServers() {
			if uint64(s.GetId()) == services[i].ID {
				services[i].State = views.NewCS(s).Status
			}
		}
	}
}

func serviceTable(w io.Writer, services []service, states bool) error {
	columns := []string{"TYPE", ">ID", "STATUS", "FOLDER"}
	if states {
		columns = []string{"TYPE", ">ID", "STATE", "STATUS", "FOLDER"}
	}
	rows := make([][]string, 0, len(services))
	for _, s := range services {
		state := "stopped"
		switch {
		case s.PID != 0:
			state = fmt.Sprintf("running (%d)", s.PID)
		case s.Running:
			state = "running"
		}
		row := []string{strings.ToUpper(s.Kind), strconv.FormatUint(s.ID, 10)}
		if states {
			row = append(row, cmp.Or(s.State, "-"))
		}
		rows = append(rows, append(row, state, s.Dir))
	}
	return print.Table(w, columns, rows)
}
