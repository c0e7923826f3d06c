package daemon

import (
	"cmp"
	"context"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/attr"
	"pstorage/admin/console/view"
	"pstorage/cli/cmdutil"
	"pstorage/cli/embedded"
	"pstorage/meta/discovery"
	"pstorage/target/iscsi"
)

// upFlags are the flags of up, as given.
type upFlags struct {
	data, replicas, chunkSize string
	servers                   int
	volumes                   []string
	mds, iscsi, metrics       string
	nbd                       NBDFlags
	lun                       []string
	console                   consoleOptions
	roomWait                  time.Duration
}

// firstVolume is made in a new directory if no other volume was requested.
var firstVolume = embedded.Volume{Name: "demo", Size: 10 << 30}

// UpCommand returns `pstorage up`.
func UpCommand(env *cmdutil.Env) *cobra.Command {
	var flags upFlags
	cmd := &cobra.Command{
		Use: "up", Short: "Run a complete cluster in one process",
		Long: `Run a metadata server, chunk servers, the NBD and iSCSI front ends and the web console in one
process. All data is stored in one directory, so the replicas do not protect against the loss of
that disk or host. A new cluster starts with a 10 GiB volume named demo.

The command prints the URLs of each volume, then "ready", and then a sign-in link for the web
console. Stop it with Ctrl-C or SIGTERM. The data is preserved for the next start.

The cluster is named local. Other commands find it with "-c local" or without -c, provided that
--mds keeps its default. In any address, port 0 selects a free port.

The log is written to up.log in the data directory and rotated to up.log.1 at 8 MiB. Only warnings
and errors appear on standard error, unless you specify --log-level.`,
		Example: `  pstorage up
  pstorage up --data ./data --cs 3 --replicas 3:2 --volume db=100G --volume logs=1T
  pstorage up --data ./data --nbd unix:/tmp/nbd.sock --iscsi 127.0.0.1:0 --mds 127.0.0.1:0`,
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error { return up(env, cmd, flags) },
	}
	f := cmd.Flags()
	f.StringVar(&flags.data, "data", "", "data `DIR`, created if necessary (default: ~/.local/share/pstorage, or pstorage in $XDG_DATA_HOME)")
	f.IntVar(&flags.servers, "cs", 3, "run `N` chunk servers; existing ones are never removed")
	f.StringVar(&flags.replicas, "replicas", "", "default number of replicas as `NORM[:MIN]` (default for a new cluster: 3:2, "+
		"limited by the number of chunk servers)")
	f.StringArrayVar(&flags.volumes, "volume", nil, "create the volume `NAME=SIZE` unless it exists; can be repeated (default "+
		"for a new cluster: demo=10G)")
	f.StringVar(&flags.chunkSize, "chunk-size", "", "chunk `SIZE` for new volumes, from 1M to 256M (default 64M)")
	flags.nbd.Add(cmd, LocalNBD)
	flags.nbd.addExports(cmd)
	f.StringVar(&flags.iscsi, "iscsi", "127.0.0.1:3260", "serve iSCSI at `ADDR`, a comma-separated list of HOST:PORT; an empty value disables iSCSI")
	f.StringSliceVar(&flags.lun, "lun", nil, "comma-separated LUN `OPTIONS`: "+kindsOfLUN+" (default: 512-byte blocks)")
	f.StringVar(&flags.mds, "mds", "127.0.0.1:2510", "`HOST:PORT` of the metadata server, which also uses the next port")
	flags.console.add(cmd)
	cmdutil.RoomFlag(cmd, &flags.roomWait)
	cmdutil.MetricsFlag(cmd, &flags.metrics)
	env.DaemonFlags(cmd)
	return cmd
}

func up(env *cmdutil.Env, cmd *cobra.Command, flags upFlags) error {
	config, err := upConfig(env, flags)
	if err = cmp.Or(err, flags.console.check()); err != nil {
		return err
	}
	if err := cmdutil.MakeDir(config.Dir); err != nil {
		return err
	}
	d := Process{Env: env, Lock: filepath.Join(config.Dir, "lock"), Services: config.Servers + 2, Metrics: flags.metrics,
		inWritePath: true, logFile: filepath.Join(config.Dir, upLogName), quiet: !cmd.Flags().Changed("log-level")}
	return d.Run(cmd, func(ctx context.Context, h Runtime) (*Service, error) {
		config.Logger, config.Registry, config.Report, config.Disks = h.Logger, h.Registry, h.self.Write, h.disks
		config.Version, config.WaitForSpace = cmdutil.Version, cmdutil.WaitsForSpace(cmd)
		cluster, err := embedded.Start(ctx, config)
		if err != nil {
			return nil, err
		}
		ways, err := cluster.URLs(ctx)
		if err != nil {
			return nil, err
		}
		syncing := whileSyncing(nil)
		r := &Service{Urls: ways, Close: cluster.Close, Busy: func() bool { return cluster.WaitsForDisks() || syncing() }}
		cluster.MetadataServer().Console().Watch(h.upkeep.conditions(config.Host))
		flags.nbd.watchCertificates(ctx, h.upkeep)
		h.watchInodes(ctx, config.Dir)
		runTasks(env, cluster.MetadataServer(), h.Logger, r)
		runJobs(h, ownAdmin(env, cluster.MetadataServer(), h.Logger), config.Host, r)
		serveConsole(ctx, env, upConsole(flags.console, config, cluster), h, r)
		return r, nil
	})
}

// upConsole describes the console of a cluster in this process.
func upConsole(options consoleOptions, config embedded.Config, cluster *embedded.Cluster) webConsole {
	nbd, iscsi := cluster.FrontEnds()
	w := webConsole{consoleOptions: options, server: cluster.MetadataServer(), cluster: embedded.ClusterName, link: true,
		frontEnds: []view.FrontEnd{{Host: config.Host, Aliases: []string{config.HostID},
			URLs: frontEnds(nbd, iscsi, config.NBDTLS), OnlyExports: config.OnlyExports}}}
	if mds := discovery.ServerAddress(w.server.ClientAddr()); mds != cmdutil.LocalMDS {
		w.flags = []string{"-b", mds}
	}
	return w
}

// upConfig checks all flags before anything is created.
func upConfig(env *cmdutil.Env, flags upFlags) (config embedded.Config, err error) {
	config = embedded.Config{
		Dir: flags.data, Servers: flags.servers, MDS: flags.mds, NBD: flags.nbd.Addresses, OnlyExports: flags.nbd.only, ISCSI: splitList(flags.iscsi),
		InsecureNetwork: env.Insecure, RoomWait: flags.roomWait, DefaultVolumes: []embedded.Volume{firstVolume},
	}
	if config.Dir == "" {
		if config.Dir, err = env.DataHome(); err != nil {
			return config, err
		}
	}
	if config.Dir, err = filepath.Abs(config.Dir); err != nil {
		return config, err
	}
	if config.Servers < 1 || config.Servers > embedded.MaxServers {
		return config, cmdutil.Usagef("--cs %d: must be between 1 and %d", config.Servers, embedded.MaxServers)
	}
	defaults, err := attr.Values{"replicas": flags.replicas, "chunk-size": flags.chunkSize}.Proto()
	if err != nil {
		return config, cmdutil.Usagef("%w", err)
	}
	config.Replicas.Norm, config.Replicas.Min, config.ChunkSize = defaults.ReplicasNorm, defaults.ReplicasMin, defaults.ChunkSize
	if config.Volumes, err = parseVolumes(flags.volumes); err != nil {
		return config, err
	}
	host, err := env.Admin().ThisHost()
	if err != nil {
		return config, err
	}
	config.Host, config.HostID = host.Name, host.ID
	if config.LikeLUN, err = parseLUN(flags.lun); err != nil {
		return config, err
	}
	if config.NBDTLS, err = flags.nbd.Check(env); err != nil {
		return config, err
	}
	return config, env.CheckAddresses(append([]string{flags.mds, flags.metrics}, config.ISCSI...)...)
}

// splitList splits a list at its commas.
func splitList(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' })
}

const kindsOfLUN = "4k (4096-byte blocks), 512e (512-byte logical, 4096-byte physical blocks), read-only, removable (for tests)"

func parseLUN(kinds []string) (l iscsi.LUN, err error) {
	for _, kind := range kinds {
		switch kind {
		case "4k":
			l.BlockSize = 4096
		case "512e":
			l.PhysicalBlock = 4096
		case "read-only":
			l.ReadOnly = true
		case "removable":
			l.Removable = true
		default:
			return l, cmdutil.Usagef("--lun %s: must be one of %s", kind, kindsOfLUN)
		}
	}
	return l, nil
}

func parseVolumes(texts []string) (volumes []embedded.Volume, err error) {
	for _, text := range texts {
		name, sizeText, ok := strings.Cut(text, "=")
		if !ok || name == "" {
			return nil, cmdutil.Usagef("--volume %s: must be NAME=SIZE, such as db=100G", text)
		}
		bytes, err := cmdutil.ParseVolumeSize(sizeText)
		if err != nil {
			return nil, err
		}
		volumes = append(volumes, embedded.Volume{Name: strings.Trim(name, "/"), Size: bytes})
	}
	return volumes, nil
}
