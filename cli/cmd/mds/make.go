// Package mds has the commands for metadata servers: make-mds, configure-mds, rm-mds, mds-dump and
// mds-recover.
package mds

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"sync"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/provision"
	"pstorage/meta"
	"pstorage/meta/client"
	"pstorage/meta/config"
	"pstorage/meta/discovery"
	"pstorage/meta/networks"
	"pstorage/meta/trust"
)

// makeOptions has the flags of make-mds.
type makeOptions struct {
	first, ask, standby        bool
	address, dir, passwordFile string
	networks                   networks.Texts // of the cluster
}

// MakeCommand returns `pstorage make-mds`.
func MakeCommand(env *cmdutil.Env) *cobra.Command {
	var m makeOptions
	cmd := &cobra.Command{
		Use: "make-mds [-I] -a HOST[:PORT] -r DIR", Short: "Create a metadata server or a new cluster",
		Long: `Create a metadata server in a directory. With -I, create a new cluster with this server as its first
member. Without -I, add a server to a running cluster, which it joins when you start it.

A cluster needs a quorum of more than half of its metadata servers. Three servers tolerate one
failure, and five tolerate two. Keep at least 10 GiB free on each server's disk.

If a new cluster has a password (-p) and an address other than loopback, it accepts only hosts that
have joined it with auth-node, unless you pass --insecure-network. The host that runs -I joins
automatically.

The server uses two ports: the given one (2510 by default) for other metadata servers, and the next
one for all other traffic. Its address is added to this host's bs.list.

With -I, the command exits with code 5 if a metadata server already responds at the given address or
under the cluster's name.`,
		Example: `  pstorage -c pcs1 make-mds -I -a 10.30.100.101 -r /pstorage/pcs1-mds -p
  pstorage -c pcs1 make-mds -I --net-back 10.30.100.0/24 --net-front 192.168.10.0/24 \
      -r /pstorage/pcs1-mds -p
  pstorage -c pcs1 make-mds -a 10.30.100.102:2510 -r /pstorage/pcs1-mds -b 10.30.100.101 -p
  pstorage -c pcs1 mdsd -r /pstorage/pcs1-mds`,
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, args []string) error { return m.run(cmd, env, args) },
	}
	cmd.Flags().BoolVarP(&m.first, "init", "I", false, "create a new cluster")
	cmd.Flags().StringVarP(&m.address, "address", "a", cmdutil.LocalMDS,
		"`HOST[:PORT]` to listen on; if omitted in a cluster with a back network, this host's address in that network")
	cmd.Flags().StringVarP(&m.dir, "repository", "r", "", "`DIR` in which to store the server's data")
	cmd.Flags().BoolVarP(&m.ask, "password", "p", false, "prompt for the cluster password")
	cmd.Flags().StringVar(&m.passwordFile, "password-file", "", "read the cluster password from `FILE`")
	cmd.Flags().BoolVar(&m.standby, "standby", false, "copy the metadata, but vote only if that completes a set of three voters")
	cmd.MarkFlagsMutuallyExclusive("init", "standby")
	host.NetFlags(cmd, &m.networks)
	env.DaemonFlags(cmd)
	return cmd
}

func (m *makeOptions) run(cmd *cobra.Command, env *cmdutil.Env, _ []string) error {
	if !cmd.Flags().Changed("address") {
		m.address = ""
	}
	if m.first { // a new cluster must not take the name of the existing one
		env.DropDefaultCluster()
	}
	return makeMDS(env, cmd, *m)
}

func makeMDS(env *cmdutil.Env, cmd *cobra.Command, m makeOptions) (err error) {
	if m.dir, err = host.NewServer(env, m.dir); err != nil {
		return err
	}
	if err := placeMDS(cmd.Context(), env, &m); err != nil {
		return err
	}
	closed, err := protects(env, m)
	if err != nil {
		return err
	}
	password, err := env.Password(m.ask, m.passwordFile, m.first)
	if err != nil {
		return err
	}
	made := host.Service{Kind: "mds", ID: 1, Dir: m.dir}
	list := []string{m.address}
	if m.first {
		if err := checkNoCluster(cmd.Context(), env, m.address); err != nil {
			return err
		}
		err = createCluster(env, m, password[0], closed)
	} else {
		list = append(list, env.Servers...)
		made.ID, err = joinMDS(env, cmd, m, password)
	}
	if err != nil {
		return fmt.Errorf("cannot create a metadata server in %s: %w", m.dir, err)
	}
	if err := host.ListBootstrap(env, list); err != nil {
		return err
	}
	if err := host.RecordService(env.Layout(), made); err != nil {
		return err
	}
	warnOfSmallDisk(env, m.dir)
	start := host.HowToStart(cmd.Context(), env, made, m.address)
	return env.Show(made, func(w io.Writer) error {
		what := fmt.Sprintf("created metadata server %d of cluster %s in %s", made.ID, env.Cluster, m.dir)
		if m.first {
			what = fmt.Sprintf("created cluster %s with its metadata server in %s", env.Cluster, m.dir)
		}
		_, err := fmt.Fprintf(w, "%s\nstart it: %s\n", what, start)
		return err
	})
}

// createCluster creates the first metadata server. If the cluster is closed, this machine joins it
// at once.
func createCluster(env *cmdutil.Env, m makeOptions, password string, closed bool) error {
	options := meta.CreateOptions{Cluster: env.Cluster, Password: password, Address: m.address, Closed: closed, Networks: m.networks}
	if closed {
		me, err := env.Admin().ThisHost()
		if err != nil {
			return err
		}
		options.Founder = &meta.Founder{Machine: me.Name, Save: func(c *trust.Credentials) error { return host.SaveCredentials(env, c) }}
	}
	if err := meta.Create(m.dir, options); err != nil {
		return err
	}
	return errors.Join(discovery.Forget(env.Layout()), env.Admin().SaveNetworks(m.networks))
}

// metadataRoom is the free space that the guide asks for on a metadata server's disk.
const metadataRoom = 10 << 30

// warnOfSmallDisk warns if the disk of a new metadata server may fill up as the cluster grows.
// Nodes below PSTORAGE_ROOT are for trials, and need less.
func warnOfSmallDisk(env *cmdutil.Env, dir string) {
	var disk unix.Statfs_t
	if env.Root() != "" || unix.Statfs(dir, &disk) != nil {
		return
	}
	if free := disk.Bavail * uint64(disk.Bsize); free < metadataRoom {
		fmt.Fprintf(env.Err, "warning: %s has only %s free; reserve %s, because a metadata server stops when its disk is full\n",
			dir, size.Format(free), size.Format(metadataRoom))
	}
}

// protects reports whether a new metadata server has to answer only machines that have joined the
// cluster. That is so if other machines can reach its address, and --insecure-network was not
// given. The first metadata server then needs a password, with which machines join. For a further
// one, this machine must have joined.
func protects(env *cmdutil.Env, m makeOptions) (closed bool, err error) {
	err = cmdutil.CheckAddress(m.address, env.Insecure)
	if !errors.Is(err, cmdutil.ErrNotLoopback) {
		return false, cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	if m.first && (m.ask || m.passwordFile != "") {
		return true, nil
	}
	if m.first {
		return false, cmdutil.Usagef("%s is reachable from other hosts; set a cluster password with -p, or allow "+
			"unauthenticated access with --insecure-network", m.address)
	}
	if _, err := trust.NewFile(env.Layout(), slog.Default()).Credentials(); err != nil {
		return false, cmdutil.Usagef("%s is reachable from other hosts: %w (if the cluster does not require authentication, "+
			"you can use --insecure-network)", m.address, err)
	}
	return true, nil
}

// checkNoCluster fails if metadata servers answer under the cluster's name, or at the new one's
// address. A second cluster would be added to the same bs.list, and clients would then find either
// of the two: the new, empty one as soon as the old one's server is down.
func checkNoCluster(ctx context.Context, env *cmdutil.Env, address string) error {
	own, err := discovery.ClientAddress(address)
	if err != nil {
		return cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	known, err := env.Admin().Addresses()
	if err != nil && !errors.Is(err, discovery.ErrUnknown) {
		return err
	}
	if !slices.Contains(known, own) {
		known = append(known, own)
	}
	ctx, cancel := context.WithTimeout(ctx, admin.ProbeTimeout)
	defer cancel()
	there := make([]bool, len(known))
	var asking sync.WaitGroup
	for i, address := range known {
		asking.Go(func() { there[i] = env.Answers(ctx, address) })
	}
	asking.Wait()
	if i := slices.Index(there, true); i >= 0 {
		return cmdutil.Coded(cmdutil.ExitRefused,
			fmt.Errorf("a metadata server is already running at %s; omit -I to add a server to its cluster, or choose a "+
				"different name and address for the new cluster", known[i]))
	}
	return nil
}

// joinMDS makes a further metadata server and returns its id.
func joinMDS(env *cmdutil.Env, cmd *cobra.Command, m makeOptions, password cmdutil.Passwords) (id uint64, err error) {
	mds, err := env.Admin().Addresses()
	if err != nil {
		return 0, fmt.Errorf("%w (use -I to create a new cluster)", err)
	}
	if err := provision.CheckEncrypted(cmd.Context(), env, m.dir); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), env.Timeout)
	defer cancel()
	err = password.Try(func(password string) error {
		id, err = meta.Join(ctx, m.dir, meta.JoinOptions{Cluster: env.Cluster, Password: password, Address: m.address, Networks: m.networks,
			MDS: mds, Reach: []client.Option{client.WithNode(env.Layout())}, Standby: m.standby})
		return err
	}, func(err error) bool { return status.Code(err) == codes.PermissionDenied })
	if status.Code(err) == codes.AlreadyExists {
		return 0, cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s; if that server is lost, remove it with rm-mds", status.Convert(err).Message()))
	}
	if _, answered := status.FromError(err); answered {
		return id, env.Admin().Explain("cannot join cluster "+env.Cluster, err)
	}
	return id, err
}

// placeMDS determines the cluster's networks, and the address of a new metadata server: the given
// one, or this host's own in the back network, or one on loopback.
func placeMDS(ctx context.Context, env *cmdutil.Env, m *makeOptions) error {
	if !m.first && m.networks != (networks.Texts{}) {
		return cmdutil.Usagef("--net-back and --net-front require -I; to change the networks of an existing cluster, use "+
			"set-config %s=CIDR", config.Back)
	}
	here, err := admin.ParseNetworks(m.networks)
	if !m.first {
		here, err = host.AskNetworks(ctx, env, env.Timeout)
	}
	if err != nil {
		return err
	}
	m.networks = here.Texts
	switch {
	case m.address != "":
		if m.address, err = host.OwnAddress(m.address, discovery.DefaultPort); err == nil {
			err = here.CheckBack(m.address)
		}
	case here.Back.IsSet():
		m.address, err = here.OnBack(strconv.Itoa(discovery.DefaultPort))
	default:
		m.address = cmdutil.LocalMDS
	}
	return err
}
