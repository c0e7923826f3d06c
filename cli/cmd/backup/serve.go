package backup

import (
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/embedded"
	"pstorage/target"
)

type serveOptions struct {
	repositoryFlags
	cluster string
	nbd     daemon.NBDFlags
}

func serveCommand(env *cmdutil.Env) *cobra.Command {
	var o serveOptions
	cmd := &cobra.Command{
		Use: "serve VOLUME[@BACKUP]", Short: "Serve a backup read-only over NBD without restoring it",
		Long: `Serve a backup, by default the latest, as a read-only NBD export until the command is interrupted.
Blocks are fetched and verified on demand. This command needs no cluster.

By default, the command listens on a free loopback port and prints the URL. Every user of the host
can connect to that port, whereas only its owner can connect to a Unix socket. Other addresses
require TLS with client certificates.`,
		Example: `  pstorage backup serve db --repo s3://backups/pcs1 --password-file key
  pstorage backup serve db@3fa1 --nbd unix:/run/db.sock --repo /mnt/backups --password-file key`,
		Args: cmdutil.Exactly("VOLUME"),
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd, env, args[0]) },
	}
	o.add(cmd)
	o.addBandwidth(cmd)
	o.addAsOf(cmd)
	clusterFlag(cmd, &o.cluster)
	o.nbd.Add(cmd, "127.0.0.1:0")
	env.DaemonFlags(cmd)
	return cmd
}

func (o *serveOptions) run(cmd *cobra.Command, env *cmdutil.Env, name string) error {
	if len(o.nbd.Addresses) == 0 || slices.Contains(o.nbd.Addresses, "") {
		return cmdutil.Usagef("--nbd requires an address, such as 127.0.0.1:10809 or unix:PATH")
	}
	tls, err := o.nbd.Check(env)
	if err != nil {
		return err
	}
	return daemon.Process{Env: env, Services: 1}.Run(cmd, func(ctx context.Context, h daemon.Runtime) (*daemon.Service, error) {
		r, err := o.open(ctx, env)
		if err != nil {
			return nil, err
		}
		disk, err := r.WithWarnings(func(text string) { env.Warn([]string{text}) }).OpenDisk(ctx, name, o.cluster)
		if err != nil {
			return nil, err
		}
		h.Logger.Info("serving a backup", "backup", disk.Backup.At(), "created", disk.Backup.Created)
		server, err := target.Start(ctx, target.Config{Catalog: disk, NBD: o.nbd.Addresses, NBDTLS: tls,
			Logger: h.Logger, Registry: h.Registry, InsecureNetwork: env.Insecure})
		if err != nil {
			return nil, errors.Join(err, disk.Close())
		}
		service := &daemon.Service{Close: func() error { return errors.Join(server.Close(context.Background()), disk.Close()) }}
		for _, address := range server.NBD() {
			service.Urls = append(service.Urls, embedded.NBD(address, disk.Name(), tls))
		}
		return service, nil
	})
}
