package drive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/print"
	"pstorage/cli/systemd"
	"pstorage/cs/hotplug"
	"pstorage/meta/metapb"
)

// hotplugCluster is the cluster as hotplugd needs it.
type hotplugCluster struct {
	env  *cmdutil.Env
	tier int
	log  *slog.Logger
}

// ID implements hotplug.Cluster.
func (h *hotplugCluster) ID(ctx context.Context) (id []byte, err error) {
	err = h.env.Admin().Call(ctx, func(ctx context.Context, conn *admin.Conn) error {
		ctx, cancel := context.WithTimeout(ctx, host.StateTimeout)
		defer cancel()
		reply, err := conn.Meta.Status(ctx, &metapb.StatusRequest{})
		id = reply.GetClusterId()
		return err
	})
	return id, err
}

// serverOptions returns the options that the host's chunk servers are started with.
func (h *hotplugCluster) serverOptions() []string {
	settings, _ := host.Settings(h.env) // then there are none
	options := strings.Fields(settings.Get("CSD_ARGS"))
	if h.env.Insecure {
		options = append(options, "--insecure-network")
	}
	return options
}

// command returns another run of this program, for the same cluster. It runs the file that is
// installed now, also if this process is older.
func (h *hotplugCluster) command(ctx context.Context, args ...string) *exec.Cmd {
	args = append([]string{"-c", h.env.Cluster}, args...)
	if len(h.env.Servers) > 0 {
		args = append(args, "-b", strings.Join(h.env.Servers, ","))
	}
	program, err := os.Executable()
	command := exec.CommandContext(ctx, program, args...)
	command.Args[0], command.Err = cmdutil.ProgramName, errors.Join(err, command.Err)
	command.Env = append(os.Environ(), "NOTIFY_SOCKET=") // it is not the daemon that systemd waits for
	return command
}

// Create implements hotplug.Cluster. It lets make-cs finish when the daemon ends: if that were cut
// off, the cluster might miss a server that never came to be.
func (h *hotplugCluster) Create(ctx context.Context, dir string) error {
	args := []string{"make-cs", "-r", dir, "-t", strconv.Itoa(h.tier), "--timeout", h.env.Timeout.String()}
	if slices.Contains(h.serverOptions(), "--insecure-network") {
		args = append(args, "--insecure-network")
	}
	var said bytes.Buffer
	command := h.command(ctx, args...)
	command.Stderr, command.Cancel, command.WaitDelay = &said, func() error { return os.ErrProcessDone }, createTimeout
	if err := command.Run(); err != nil {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(said.String()))
	}
	for line := range strings.Lines(said.String()) {
		h.log.Warn(strings.TrimPrefix(strings.TrimSpace(line), "warning: "))
	}
	return nil
}

// createTimeout is how long make-cs may go on after its disk was pulled, or the daemon was told to
// end.
const createTimeout = 10 * time.Second

// Record implements hotplug.Cluster.
func (h *hotplugCluster) Record(id uint32, dir string) error {
	s := host.Service{Kind: "cs", ID: uint64(id), Dir: dir}
	all, err := host.ReadServices(h.env.Layout())
	if err != nil || slices.Contains(all, s) {
		return err
	}
	if err := host.RecordService(h.env.Layout(), s); err != nil {
		return err
	}
	return h.reload()
}

// Forget implements hotplug.Cluster.
func (h *hotplugCluster) Forget(dir string) error {
	forgotten, err := host.ForgetService(h.env.Layout(), dir)
	if !forgotten {
		return err
	}
	return h.reload()
}

// reload has systemd's generator read the changed list of servers.
func (h *hotplugCluster) reload() error {
	if ctx := context.Background(); host.HasUnit(ctx, h.env, systemd.ChunkServers) {
		return host.ReloadUnits(ctx)
	}
	return nil
}

// runner returns what runs the chunk servers: their units, if systemd has these.
func (h *hotplugCluster) runner(ctx context.Context) hotplug.Runner {
	if host.HasUnit(ctx, h.env, systemd.ChunkServers) {
		return serverUnits{}
	}
	h.log.Info("systemd units not installed; chunk servers run as child processes and stop with this daemon")
	return &hotplug.Children{Log: h.log, Command: func(ctx context.Context, dir string) *exec.Cmd {
		command := h.command(ctx, append([]string{"csd", "-r", dir}, h.serverOptions()...)...)
		if h.env.JSON {
			command.Args = append(command.Args, "--json")
		}
		command.Stderr = print.Unescaped(h.env.Terminal()) // the file itself: a pipe would end with this process
		return command
	}}
}

// serverUnits runs chunk servers as units of systemd, so that they outlast hotplugd.
type serverUnits struct{}

// Start implements hotplug.Runner.
func (serverUnits) Start(dir string) error {
	return systemd.Begin(context.Background(), systemd.ChunkServer(dir))
}

// Stop implements hotplug.Runner.
func (serverUnits) Stop(dir string) error {
	return systemd.Stop(context.Background(), systemd.ChunkServer(dir))
}

// Close implements hotplug.Runner.
func (serverUnits) Close() {}
