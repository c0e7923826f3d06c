package nbd

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"pstorage/blockstore/block"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/embedded"
	"pstorage/target"
)

// benchVolume is the name of the served volume.
const benchVolume = "memory"

type benchOptions struct {
	size, metrics string
	nbd           daemon.NBDFlags
	iscsi         []string
	latency       time.Duration
}

// BenchTargetCommand serves a volume in memory, to measure the front ends without a cluster.
func BenchTargetCommand(env *cmdutil.Env) *cobra.Command {
	var o benchOptions
	cmd := &cobra.Command{
		Use: "bench-target", Short: "Serve an in-memory volume to benchmark the front ends", Hidden: true,
		Example: "  pstorage bench-target --size 1G --nbd 127.0.0.1:0",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return o.run(cmd, env) },
	}
	cmd.Flags().StringVarP(&o.size, "size", "s", "1G", "`SIZE` of the volume")
	o.nbd.Add(cmd)
	cmd.Flags().StringSliceVar(&o.iscsi, "iscsi", nil, "iSCSI listen `ADDR`, as HOST:PORT")
	cmd.Flags().DurationVar(&o.latency, "latency", 0, "minimum latency of each request")
	cmdutil.MetricsFlag(cmd, &o.metrics)
	env.DaemonFlags(cmd)
	return cmd
}

func (o *benchOptions) run(cmd *cobra.Command, env *cmdutil.Env) error {
	bytes, err := cmdutil.ParseVolumeSize(o.size)
	if err != nil {
		return err
	}
	if err := env.CheckAddresses(append(o.iscsi, o.metrics)...); err != nil {
		return err
	}
	tls, err := o.nbd.Check(env)
	if err != nil {
		return err
	}
	// The volume counts as memory of the process, so the limit has to leave room for it. Otherwise
	// the garbage collector would run all the time.
	d := daemon.Process{Env: env, Services: 2 + int(bytes>>26), Metrics: o.metrics}
	return d.Run(cmd, func(ctx context.Context, h daemon.Runtime) (*daemon.Service, error) {
		server, err := target.Start(ctx, target.Config{
			Catalog: newMemoryCatalog(int64(bytes), o.latency), NBD: o.nbd.Addresses, NBDTLS: tls,
			ISCSI: o.iscsi, Logger: h.Logger, Registry: h.Registry, InsecureNetwork: env.Insecure,
		})
		if err != nil {
			return nil, err
		}
		ways := embedded.ISCSI(server.ISCSI(), benchVolume)
		for _, address := range server.NBD() {
			ways = append(ways, embedded.NBD(address, benchVolume, tls))
		}
		return &daemon.Service{Urls: ways, Close: func() error { return server.Close(context.Background()) }}, nil
	})
}

// memoryCatalog has one volume, in memory.
type memoryCatalog struct {
	device  *block.Memory
	latency time.Duration
	info    block.VolumeInfo
}

func newMemoryCatalog(bytes int64, latency time.Duration) *memoryCatalog {
	return &memoryCatalog{block.NewMemory(bytes), latency, block.VolumeInfo{Name: benchVolume, Size: bytes, ID: [16]byte{1}}}
}

func (c *memoryCatalog) List(context.Context) ([]block.VolumeInfo, error) {
	return []block.VolumeInfo{c.info}, nil
}

func (c *memoryCatalog) Open(_ context.Context, name string) (block.Device, block.VolumeInfo, error) {
	if name != benchVolume && name != "" {
		return nil, block.VolumeInfo{}, block.ErrNotFound
	}
	if c.latency > 0 {
		return slow{shared{c.device}, c.latency}, c.info, nil
	}
	return shared{c.device}, c.info, nil
}

// shared keeps its contents when one of several users closes it.
type shared struct{ *block.Memory }

// Close implements block.Device.
func (shared) Close() error { return nil }

// slow starts each request after a latency. Any number of requests may be under way.
type slow struct {
	shared
	latency time.Duration
}

// Submit implements block.Device.
func (s slow) Submit(batch []*block.Request) {
	batch = slices.Clone(batch)
	time.AfterFunc(s.latency, func() { s.shared.Submit(batch) })
}
