// Package systemd is what the commands know of the service manager: the names of pstorage's units,
// the file with their settings, and the generator that ties a host's chunk servers to one unit.
// The units themselves are in cli/packaging.
package systemd

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path"
	"regexp"
	"strings"
)

// The units of the daemons.
const (
	MetadataServer = "pstorage-mdsd.service"
	ChunkServers   = "pstorage-csd.service" // starts and stops all instances of ChunkServer
	FrontEnds      = "pstorage-targetd.service"
	Hotplug        = "pstorage-hotplugd.service"
	// EachChunkServer is a pattern for the units that ChunkServer returns.
	EachChunkServer = "pstorage-csd@*.service"
)

// ChunkServer returns the unit of the chunk server in a directory, which is given by an absolute
// path.
func ChunkServer(dir string) string { return strings.Replace(EachChunkServer, "*", escapePath(dir), 1) }

// escapePath does what systemd-escape --path does.
func escapePath(dir string) string {
	dir = strings.Trim(path.Clean(dir), "/")
	if dir == "" {
		return "-"
	}
	var name strings.Builder
	for i, c := range []byte(dir) {
		switch {
		case c == '/':
			name.WriteByte('-')
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '_', c == ':', c == '.' && i > 0:
			name.WriteByte(c)
		default:
			fmt.Fprintf(&name, `\x%02x`, c)
		}
	}
	return name.String()
}

// Booted reports whether systemd manages this machine.
func Booted() bool {
	_, err := os.Stat("/run/systemd/system")
	return err == nil
}

// ShuttingDown reports whether systemd is shutting this machine down.
func ShuttingDown(ctx context.Context) bool {
	state, _ := systemctl(ctx, "show", "--value", "--property=SystemState") // without an answer, it is not known to be
	return strings.TrimSpace(state) == "stopping"
}

// Installed reports whether systemd manages this machine, and has a unit.
func Installed(ctx context.Context, unit string) bool {
	if !Booted() {
		return false
	}
	out, err := systemctl(ctx, "show", "--property=LoadState", unit)
	return err == nil && properties(out)["LoadState"] == "loaded"
}

// Reload has systemd read its units again, and run the generator.
func Reload(ctx context.Context) error {
	_, err := systemctl(ctx, "daemon-reload")
	return err
}

// Restart restarts a unit if it runs, and waits until its daemon is ready.
func Restart(ctx context.Context, unit string) error {
	_, err := systemctl(ctx, "try-restart", unit)
	return err
}

// Daemon is the process of a unit.
type Daemon struct {
	Unit    string
	Cluster string // that it was given with -c; empty: none
}

// Outdated returns the daemons of those units that match a pattern, and that run another program
// than a restart would give them. It needs root.
func Outdated(ctx context.Context, pattern string) (daemons []Daemon, err error) {
	out, err := systemctl(ctx, "show", "--property=Id,MainPID,ExecStart", pattern)
	if err != nil {
		return nil, err
	}
	for block := range strings.SplitSeq(out, "\n\n") {
		unit := properties(block)
		if process := "/proc/" + unit["MainPID"]; replaced(process+"/exe", unit["ExecStart"]) {
			line, _ := os.ReadFile(process + "/cmdline") // a process that has just ended has no cluster
			daemons = append(daemons, Daemon{unit["Id"], clusterIn(string(line))})
		}
	}
	return daemons, nil
}

// clusterIn returns the value of -c in a command line whose words are separated by zero bytes.
func clusterIn(line string) string {
	_, rest, _ := strings.Cut(line, "\x00-c\x00")
	cluster, _, _ := strings.Cut(rest, "\x00")
	return cluster
}

var execPath = regexp.MustCompile(`path=(.*?) ; argv`)

// replaced reports whether a process runs, and its program is not the file that ExecStart names.
func replaced(exe, execStart string) bool {
	program := execPath.FindStringSubmatch(execStart)
	running, err := os.Stat(exe)
	if err != nil || program == nil {
		return false
	}
	installed, err := os.Stat(program[1])
	return err == nil && !os.SameFile(running, installed)
}

func properties(text string) map[string]string {
	all := map[string]string{}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		all[name] = value
	}
	return all
}

func systemctl(ctx context.Context, args ...string) (string, error) {
	var said strings.Builder
	command := exec.CommandContext(ctx, "systemctl", append([]string{"--no-ask-password"}, args...)...)
	command.Stderr = &said
	out, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(said.String()))
	}
	return string(out), nil
}

// Begin has a unit started, and does not wait for its daemon.
func Begin(ctx context.Context, unit string) error {
	_, err := systemctl(ctx, "start", "--no-block", unit)
	return err
}

// Forget clears the failure of a stopped unit that will not start again.
func Forget(ctx context.Context, unit string) {
	_, _ = systemctl(ctx, "reset-failed", unit) // it fails for a unit that is no longer loaded
}

// Stop stops a unit if it runs, and waits until its daemon has ended or was killed.
func Stop(ctx context.Context, unit string) error {
	_, err := systemctl(ctx, "stop", unit)
	return err
}
