package daemon

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/csi/datapath"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/internal/retry"
	"pstorage/meta/monitoring/daemons"
	"pstorage/target"
)

const (
	dataPathName = daemons.CSIDataPath
	// dataPathIdle is how long csi-datapath --exit-when-idle runs without devices.
	dataPathIdle = 10 * time.Second
)

type dataPathOptions struct {
	device, tokenFile, metrics string
	hostRoot                   string
	hideDevices                bool
	forwardPort                uint16
	spaceTimeout               time.Duration
	waitForSpace               bool
	check, probe, exitWhenIdle bool
}

// CSIDataPathCommand returns the command csi-datapath.
func CSIDataPathCommand(env *cmdutil.Env) *cobra.Command {
	var o dataPathOptions
	cmd := &cobra.Command{
		Use: dataPathName, Short: "Serve the block devices of the CSI driver",
		Long: `Map volumes to block devices for the CSI driver on this host, and serve their I/O until SIGTERM. The
daemon is a front end of its own and does not need targetd. It requires root and the client role.

NBD devices survive a restart of the daemon, which takes them over when it starts. Their requests
wait for up to 10 minutes in the meantime. The daemon must run in the host's network namespace.

--device loop is for hosts without the nbd kernel module. It uses FUSE and loop devices, which are
slower and fail permanently when the daemon stops. Their containers must then be restarted.

The daemon hides its devices, and all other NBD devices, from the host's udev and LVM, which would
activate the volume groups of guests. It adds a rule to /run/udev and a filter to /etc/lvm.`,
		Example: "  pstorage -c pcs1 csi-datapath\n  pstorage -c pcs1 csi-datapath --check",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return o.run(cmd, env) },
	}
	flags := cmd.Flags()
	flags.StringVar(&o.device, "device", datapath.NBD, "`KIND` of new block devices: nbd or loop")
	flags.Uint16Var(&o.forwardPort, "forward-port", 0, "TCP `PORT` for requests that other hosts forward (default: any free port)")
	flags.BoolVar(&o.hideDevices, "hide-devices", true, "hide the devices from the host's udev and LVM")
	flags.StringVar(&o.hostRoot, "host-root", "", "`DIRECTORY` below which a container has the host's /etc and /run/udev")
	flags.BoolVar(&o.check, "check", false, "only check that the daemon is running on this host")
	flags.BoolVar(&o.probe, "probe", false, probeUsage)
	flags.BoolVar(&o.exitWhenIdle, "exit-when-idle", false, "exit after "+dataPathIdle.String()+" without devices")
	cmdutil.RoomFlag(cmd, &o.spaceTimeout)
	csiFlags(cmd, env, &o.tokenFile, &o.metrics)
	return cmd
}

// dataPathDirectory holds the sockets and the records of devices.
func dataPathDirectory(env *cmdutil.Env) string { return filepath.Join(env.Layout().Run, "csi") }

func (o *dataPathOptions) run(cmd *cobra.Command, env *cmdutil.Env) error {
	switch {
	case o.probe:
		return datapath.NewClient(dataPathDirectory(env), nil).Probe(cmd.Context())
	case o.check:
		if err := datapath.NewClient(dataPathDirectory(env), nil).Check(cmd.Context()); admin.CodeOf(err) == admin.Unavailable {
			return err
		}
		return nil
	case o.device != datapath.NBD && o.device != datapath.Loop:
		return cmdutil.Usagef("invalid --device %q: must be nbd or loop", o.device)
	case o.tokenFile != "" && env.Cluster == "":
		return env.NeedCluster()
	}
	state := filepath.Join(env.Layout().Lib, "csi")
	if err := errors.Join(cmdutil.MakeDir(state), cmdutil.MakeDir(dataPathDirectory(env))); err != nil {
		return err
	}
	o.waitForSpace = cmdutil.WaitsForSpace(cmd)
	unprotected := SurvivePressure()
	here, err := env.Admin().ThisHost()
	if err != nil {
		return err
	}
	d := Process{Env: env, Cluster: env.Cluster, Name: daemons.NameOnHost(state, here.ID), Lock: filepath.Join(dataPathDirectory(env), host.LockName),
		Services: 1, Metrics: o.metrics}
	return d.Run(cmd, func(ctx context.Context, h Runtime) (*Service, error) {
		if unprotected != nil {
			h.Logger.Warn("missing privilege; I/O may hang under memory pressure", "error", unprotected)
		}
		if o.hideDevices {
			if err := datapath.HideDevices(cmp.Or(o.hostRoot, env.Root(), "/")); err != nil {
				h.Logger.Warn("cannot hide devices from the host's udev and LVM", "error", err)
			}
		}
		select {
		case <-joinInBackground(ctx, env, o.tokenFile, h.Logger).joined:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		var c cmdutil.Closers
		service, err := o.start(ctx, env, h, &c, state)
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		return service, nil
	})
}

func (o *dataPathOptions) start(ctx context.Context, env *cmdutil.Env, h Runtime, c *cmdutil.Closers, state string) (*Service, error) {
	mds, err := env.Admin().Addresses()
	if err != nil {
		return nil, err
	}
	s, err := ConnectStore(ctx, env, h, c, state, mds, CacheOptions{})
	if err != nil {
		return nil, err
	}
	catalog, socket := target.NewVolumes(s.Store, s.Meta, o.spaceTimeout), "unix:"+filepath.Join(dataPathDirectory(env), "nbd.sock")
	catalog.Share(host.ForwardAddress(env.Layout(), s.Meta.Leader), o.forwardPort, h.Logger)
	h.WatchFrontEnd(ctx, catalog)
	frontEnd, err := target.Start(ctx, target.Config{Catalog: catalog, NBD: []string{socket}, Logger: h.Logger, Registry: h.Registry, Busy: s.Store.WaitsForDisks,
		WaitForSpace: o.waitForSpace})
	if err != nil {
		return nil, err
	}
	c.Add(func() error { return frontEnd.Close(context.Background()) })
	server, err := datapath.Start(datapath.Config{Directory: dataPathDirectory(env), Overlays: state, Kind: o.device, Admin: env.Admin(),
		Catalog: catalog, NBDServer: socket, Kernel: KernelHost, Flush: FlushInChild(env), Logger: h.Logger, WaitForSpace: o.waitForSpace})
	if err != nil {
		return nil, err
	}
	c.Add(server.Close)
	idle := make(chan struct{})
	go func() {
		for o.exitWhenIdle && retry.Sleep(ctx, time.Second) == nil {
			if server.Retire(dataPathIdle) {
				close(idle)
				return
			}
		}
	}()
	return &Service{Close: c.Close, Busy: s.Store.WaitsForDisks, Failed: idle}, nil
}
