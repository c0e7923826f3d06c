package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/csi"
	"pstorage/admin/csi/datapath"
	"pstorage/cli/cmdutil"
)

const (
	// externalDataPath is the value of --data-path if the driver must not start csi-datapath.
	externalDataPath = "external"
	// maxNodeID is the specification's limit, in bytes.
	maxNodeID = 256
	// csiStopTimeout is how long the driver waits for running calls when it stops.
	csiStopTimeout = 3 * time.Second

	probeUsage = "only act as a liveness probe, which fails if the running daemon hangs"
)

type csiOptions struct {
	endpoint, nodeID, dataPath string
	services                   []string
	tokenFile, metrics         string
	probe                      bool
}

// CSICommand returns the command csi.
func CSICommand(env *cmdutil.Env) *cobra.Command {
	var o csiOptions
	cmd := &cobra.Command{
		Use: "csi --endpoint unix://PATH --node-id NAME", Short: "Run the CSI driver for Kubernetes",
		Long: `Serve the Container Storage Interface on a Unix socket until SIGTERM. The driver's name is
` + csi.DriverName + `. The controller service requires the admin role, and the node service requires root
and the client role.

No data passes through the driver, so restarting it does not interrupt I/O. Volumes are mapped by
csi-datapath, which the driver starts in the background when it is needed. In a container, run
csi-datapath separately and specify --data-path external.

With --token-file, the driver joins the cluster unless this host has already joined. If that fails,
the driver keeps trying, and returns the reason to its callers.`,
		Example: "  pstorage -c pcs1 csi --endpoint unix:///run/csi/csi.sock --node-id b1\n" +
			"  pstorage -c pcs1 -b 10.0.0.1 csi --endpoint unix:///csi/csi.sock --services controller --token-file /token",
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd, env) },
	}
	flags := cmd.Flags()
	flags.StringVar(&o.endpoint, "endpoint", "", "`URL` of the socket, as unix://PATH")
	flags.StringVar(&o.nodeID, "node-id", "", "unique `NAME` of this node; required for the node service")
	flags.StringSliceVar(&o.services, "services", []string{"controller", "node"}, "comma-separated `SERVICES` to run")
	flags.StringVar(&o.dataPath, "data-path", datapath.NBD, "`KIND` of block devices: nbd, loop, or external to leave the choice to a separate csi-datapath")
	flags.BoolVar(&o.probe, "probe", false, probeUsage)
	csiFlags(cmd, env, &o.tokenFile, &o.metrics)
	return cmd
}

// csiFlags adds the flags that csi and csi-datapath share.
func csiFlags(cmd *cobra.Command, env *cmdutil.Env, tokenFile, metrics *string) {
	cmd.Flags().StringVar(tokenFile, "token-file", "", "join the cluster with the token in `FILE`, unless this host has already joined")
	cmdutil.MetricsFlag(cmd, metrics)
	env.DaemonFlags(cmd)
}

func (o *csiOptions) check(env *cmdutil.Env) error {
	switch {
	case !strings.HasPrefix(o.endpoint, "unix://"):
		return cmdutil.Usagef("specify the socket with --endpoint unix://PATH")
	case o.probe:
	case len(o.services) == 0 || slices.ContainsFunc(o.services, func(s string) bool { return s != "controller" && s != "node" }):
		return cmdutil.Usagef("invalid --services %q: must be controller, node or both", strings.Join(o.services, ","))
	case slices.Contains(o.services, "node") && (o.nodeID == "" || len(o.nodeID) > maxNodeID):
		return cmdutil.Usagef("the node service requires --node-id NAME, with at most %d bytes", maxNodeID)
	case !slices.Contains([]string{datapath.NBD, datapath.Loop, externalDataPath}, o.dataPath):
		return cmdutil.Usagef("invalid --data-path %q: must be nbd, loop or external", o.dataPath)
	case o.tokenFile != "":
		return env.NeedCluster()
	}
	return nil
}

func (o *csiOptions) run(cmd *cobra.Command, env *cmdutil.Env) error {
	if err := o.check(env); err != nil {
		return err
	}
	if o.probe {
		return csi.Probe(cmd.Context(), o.endpoint)
	}
	config := csi.Config{Admin: env.Admin(), Version: cmdutil.Version, Controller: slices.Contains(o.services, "controller")}
	d := Process{Env: env, Cluster: env.Cluster, Name: "controller", Services: 1, Metrics: o.metrics}
	if slices.Contains(o.services, "node") {
		here, err := env.Admin().ThisHost()
		if err != nil {
			return err
		}
		config.NodeID, d.Name = o.nodeID, csi.DaemonName(o.nodeID, here)
	}
	return d.Run(cmd, func(ctx context.Context, h Runtime) (*Service, error) {
		l, err := csi.Listen(o.endpoint)
		if err != nil {
			return nil, err
		}
		member := joinInBackground(ctx, env, o.tokenFile, h.Logger)
		config.Joined, config.Logger = member.err, h.Logger
		if config.NodeID != "" {
			config.DataPath = o.dataPathClient(ctx, env, h)
			h.self.Daemon.FoundDevices = config.DataPath.HasDevices()
			h.attend(member)
		}
		driver, failed := csi.New(config), make(chan struct{})
		var reason error
		go func() {
			defer close(failed)
			reason = driver.Serve(l)
		}()
		return &Service{Urls: []string{o.endpoint}, Failed: failed, Close: func() error {
			select {
			case <-failed:
				return reason
			default:
			}
			stopping, cancel := context.WithTimeout(context.Background(), csiStopTimeout)
			defer cancel()
			driver.Stop(stopping)
			return nil
		}}, nil
	})
}

func (o *csiOptions) dataPathClient(ctx context.Context, env *cmdutil.Env, h Runtime) *datapath.Client {
	if o.dataPath == externalDataPath {
		return datapath.NewClient(dataPathDirectory(env), nil)
	}
	client := datapath.NewClient(dataPathDirectory(env), func(context.Context) error { return startDataPath(env, o.dataPath) })
	go client.Supervise(ctx, func(err error) { h.Logger.Warn("the data path is unavailable", "error", err) })
	return client
}

// startDataPath starts a csi-datapath that outlives the driver, and exits when it has no devices.
func startDataPath(env *cmdutil.Env, kind string) error {
	var said bytes.Buffer
	child := &cmdutil.Env{Err: &said, Args: append(clusterArgs(env), dataPathName, "--device", kind, "--exit-when-idle", "--log-level", env.LogLevel)}
	_, pid, err := StartInBackground(context.Background(), child, filepath.Join(env.Layout().Log, dataPathName+".log"))
	if errors.Is(err, cmdutil.ErrPrinted) {
		return errors.New(lastLine(said.String()))
	}
	if err != nil {
		return err
	}
	process, err := os.FindProcess(pid)
	if err == nil {
		go process.Wait() // otherwise it would remain as a zombie
	}
	return err
}

// clusterArgs returns the flags that select the same cluster in another command.
func clusterArgs(env *cmdutil.Env) []string {
	args := []string{"--cluster=" + env.Cluster, fmt.Sprint("--timeout=", env.Timeout)}
	if len(env.Servers) > 0 {
		args = append(args, "--mds="+strings.Join(env.Servers, ","))
	}
	return args
}

// lastLine returns the message with which a command has failed.
func lastLine(output string) string {
	lines := strings.Split(strings.TrimSpace(output), "\n")
	return strings.TrimPrefix(lines[len(lines)-1], cmdutil.ProgramName+": ")
}
