package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/size"
	"pstorage/blockstore"
	"pstorage/cli/daemon"
	"pstorage/cs"
	"pstorage/cs/smart"
	"pstorage/meta"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/networks"
	"pstorage/meta/smallfile"
	"pstorage/meta/trust"
)

// presentTime is how long a metadata server may take to answer that it runs.
const presentTime = 3 * time.Second

// localMDS is the address of a metadata server that only this machine uses.
const localMDS = "127.0.0.1:2510"

// makeMDS has the flags of make-mds.
type makeMDS struct {
	first, ask                 bool
	address, dir, passwordFile string
	networks                   networks.Texts // of the cluster
}

func (a *app) makeMDSCommand() *cobra.Command {
	var m makeMDS
	cmd := &cobra.Command{
		Use: "make-mds [-I] -a HOST[:PORT] -r DIR", Short: "Create a metadata server, of a new cluster or for an existing one",
		Long: `Create a metadata server in a folder: with -I the first one of a new cluster, else a further one of a cluster that runs.
A cluster goes on as long as more than half of its metadata servers do: have three or five of them.

A cluster with a password (-p) whose address others can reach talks to nobody but machines that have joined it (auth-node). With -I, this machine joins at once.

Without -a it gets this host's address in the cluster's back network (-I: --net-back). It uses two ports: the one given (2510 by default) between metadata servers, and the next one for everyone else.
Its address is added to the cluster's bs.list on this machine. A further one becomes part of the cluster when it is started.`,
		Example: `  pstorage -c pcs1 make-mds -I -a 10.30.100.101 -r /pstorage/pcs1-mds -p
  pstorage -c pcs1 make-mds -I --net-back 10.30.100.0/24 --net-front 192.168.10.0/24 -r /pstorage/pcs1-mds -p
  pstorage -c pcs1 make-mds -a 10.30.100.102:2510 -r /pstorage/pcs1-mds -b 10.30.100.101 -p
  pstorage -c pcs1 mdsd -r /pstorage/pcs1-mds`,
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("address") {
				m.address = ""
			}
			return a.makeMDS(cmd, m)
		},
	}
	cmd.Flags().BoolVarP(&m.first, "init", "I", false, "create a new cluster")
	cmd.Flags().StringVarP(&m.address, "address", "a", localMDS, "`HOST[:PORT]` of the metadata server; in a cluster with a back network, this host's address there")
	cmd.Flags().StringVarP(&m.dir, "repository", "r", "", "`DIR` for its data")
	cmd.Flags().BoolVarP(&m.ask, "password", "p", false, "ask for the cluster's password")
	cmd.Flags().StringVar(&m.passwordFile, "password-file", "", "read the cluster's password from `FILE`")
	netFlags(cmd, &m.networks)
	a.daemonFlags(cmd)
	return cmd
}

func (a *app) makeMDS(cmd *cobra.Command, m makeMDS) (err error) {
	if m.dir, err = a.newServer(m.dir); err != nil {
		return err
	}
	if err := a.placeMDS(cmd.Context(), &m); err != nil {
		return err
	}
	closed, err := a.protects(m)
	if err != nil {
		return err
	}
	password, err := a.password(m.ask, m.passwordFile, m.first)
	if err != nil {
		return err
	}
	made := service{Kind: "mds", ID: 1, Dir: m.dir}
	list := []string{m.address}
	if m.first {
		if err := a.checkNoCluster(cmd.Context(), m.address); err != nil {
			return err
		}
		err = a.createCluster(m, password[0], closed)
	} else {
		list = append(list, a.servers...)
		made.ID, err = a.joinMDS(cmd, m, password)
	}
	if err != nil {
		return fmt.Errorf("create metadata server in %s: %w", m.dir, err)
	}
	if err := a.listBootstrap(list); err != nil {
		return err
	}
	if err := recordService(a.layout(), made); err != nil {
		return err
	}
	a.warnOfSmallDisk(m.dir)
	start := a.howToStart(cmd.Context(), made, m.address)
	return a.show(made, func(w io.Writer) error {
		what := fmt.Sprintf("created metadata server %d of cluster %s in %s", made.ID, a.cluster, m.dir)
		if m.first {
			what = fmt.Sprintf("created cluster %s with its metadata server in %s", a.cluster, m.dir)
		}
		_, err := fmt.Fprintf(w, "%s\nstart it: %s\n", what, start)
		return err
	})
}

// createCluster creates the first metadata server. If the cluster is closed, this machine joins it
// at once.
func (a *app) createCluster(m makeMDS, password string, closed bool) error {
	options := meta.CreateOptions{Cluster: a.cluster, Password: password, Address: m.address, Closed: closed, Networks: m.networks}
	if closed {
		host, err := a.thisHost()
		if err != nil {
			return err
		}
		options.Founder = &meta.Founder{Machine: host.name, Save: a.saveCredentials}
	}
	if err := meta.Create(m.dir, options); err != nil {
		return err
	}
	return errors.Join(discovery.Forget(a.layout()), a.keepNetworks(m.networks))
}

// metadataRoom is the free space that the guide asks for on a metadata server's disk.
const metadataRoom = 10 << 30

// warnOfSmallDisk warns if the disk of a new metadata server may fill up as the cluster grows.
// Nodes below PSTORAGE_ROOT are for trials, and need less.
func (a *app) warnOfSmallDisk(dir string) {
	var disk unix.Statfs_t
	if a.prefix() != "" || unix.Statfs(dir, &disk) != nil {
		return
	}
	if free := disk.Bavail * uint64(disk.Bsize); free < metadataRoom {
		fmt.Fprintf(a.err, "warning: %s has only %s free: keep %s for a metadata server, which ends when its disk is full\n", dir, size.Format(free), size.Format(metadataRoom))
	}
}

// protects reports whether a new metadata server has to answer only machines that have joined the
// cluster. That is so if other machines can reach its address, and --insecure-network was not
// given. The first metadata server then needs a password, with which machines join. For a further
// one, this machine must have joined.
func (a *app) protects(m makeMDS) (closed bool, err error) {
	err = daemon.CheckAddress(m.address, a.insecure)
	if !errors.Is(err, daemon.ErrNotLoopback) {
		return false, codedUsage(err)
	}
	if m.first && (m.ask || m.passwordFile != "") {
		return true, nil
	}
	if m.first {
		return false, usagef("others can reach %s: give the cluster a password (-p), by which machines join it; or let everybody use it (--insecure-network)", m.address)
	}
	if _, err := trust.NewFile(a.layout(), slog.Default()).Credentials(); err != nil {
		return false, coded(exitUsage, fmt.Errorf("others can reach %s: %w (--insecure-network does without, unless the cluster wants it)", m.address, err))
	}
	return true, nil
}

// codedUsage returns an error about the command line with its exit code.
func codedUsage(err error) error {
	if err == nil {
		return nil
	}
	return coded(exitUsage, err)
}

// startLine returns the command that starts the daemon of a new server, to listen at an address.
func (a *app) startLine(command, dir, address string) string {
	line := fmt.Sprintf("pstorage -c %s %s -r %s", cmp.Or(a.cluster, clusterName(dir)), command, dir)
	if address != "" && daemon.CheckAddress(address, false) != nil && !meta.IsClosed(dir) && !cs.IsClosed(dir) {
		line += " --insecure-network"
	}
	return line
}

// checkNoCluster fails if metadata servers answer under the cluster's name, or at the new one's
// address. A second cluster would be added to the same bs.list, and clients would then find either
// of the two: the new, empty one as soon as the old one's server is down.
func (a *app) checkNoCluster(ctx context.Context, address string) error {
	own, err := discovery.ClientAddress(address)
	if err != nil {
		return coded(exitUsage, err)
	}
	known, err := a.addresses()
	if err != nil && !errors.Is(err, discovery.ErrUnknown) {
		return err
	}
	if !slices.Contains(known, own) {
		known = append(known, own)
	}
	ctx, cancel := context.WithTimeout(ctx, presentTime)
	defer cancel()
	there := make([]bool, len(known))
	var asking sync.WaitGroup
	for i, address := range known {
		asking.Go(func() { there[i] = a.answers(ctx, address) })
	}
	asking.Wait()
	if i := slices.Index(there, true); i >= 0 {
		return coded(exitRefused, fmt.Errorf("a metadata server answers at %s already: leave out -I to add one to its cluster; a new cluster needs a name and an address of its own", known[i]))
	}
	return nil
}

// joinMDS makes a further metadata server and returns its id.
func (a *app) joinMDS(cmd *cobra.Command, m makeMDS, password passwords) (id uint64, err error) {
	mds, err := a.addresses()
	if err != nil {
		return 0, fmt.Errorf("%w (-I creates a new cluster)", err)
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
	defer cancel()
	err = password.try(func(password string) error {
		id, err = meta.Join(ctx, m.dir, meta.JoinOptions{Cluster: a.cluster, Password: password, Address: m.address, Networks: m.networks,
			MDS: mds, Reach: []client.Option{client.WithNode(a.layout())}})
		return err
	}, func(err error) bool { return status.Code(err) == codes.PermissionDenied })
	if status.Code(err) == codes.AlreadyExists {
		return 0, coded(exitRefused, fmt.Errorf("%s: rm-mds takes it out, if it is lost", status.Convert(err).Message()))
	}
	if _, answered := status.FromError(err); answered {
		return id, a.explain("join the cluster "+a.cluster, err)
	}
	return id, err
}

// listBootstrap adds addresses to bs.list, if they are not in it yet.
func (a *app) listBootstrap(addresses []string) error {
	path := a.layout().BootstrapList()
	text, err := smallfile.ReadText(path, smallfile.DefaultLimit)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	known := discovery.Entries(text)
	for _, address := range addresses {
		if slices.ContainsFunc(known, func(entry string) bool { return sameServer(entry, address) }) {
			continue
		}
		known = append(known, address)
		if err := appendLine(path, address); err != nil {
			return err
		}
	}
	return nil
}

// sameServer reports whether two addresses of metadata servers are equal, also if one of them
// leaves out the default port.
func sameServer(a, b string) bool {
	first, firstErr := discovery.ClientAddress(a)
	second, secondErr := discovery.ClientAddress(b)
	return a == b || firstErr == nil && secondErr == nil && first == second
}

// newServer does the checks that make-mds and make-cs share, and returns the absolute path of the
// folder.
func (a *app) newServer(dir string) (string, error) {
	if err := a.needCluster(); err != nil {
		return "", err
	}
	if err := discovery.CheckName(a.cluster); err != nil {
		return "", coded(exitUsage, err)
	}
	return absolute(dir)
}

// withPort adds a default port to HOST.
func withPort(address string, port int) (string, error) {
	if _, _, err := net.SplitHostPort(address); err == nil {
		return address, nil
	}
	host := address
	if in, ok := strings.CutPrefix(address, "["); ok && strings.HasSuffix(in, "]") {
		host = strings.TrimSuffix(in, "]")
	}
	if net.ParseIP(host) == nil && host != "localhost" {
		return "", usagef("%q is not an address: HOST or HOST:PORT (example: 127.0.0.1:%d)", address, port)
	}
	return net.JoinHostPort(host, strconv.Itoa(port)), nil
}

func (a *app) mdsdCommand() *cobra.Command {
	var dir, address, metrics string
	var announced bool
	var console consoleFlag
	var removed removedExit
	cmd := &cobra.Command{
		Use: "mdsd -r DIR [-a HOST[:PORT]]", Short: "Run a metadata server",
		Long: `Run the metadata server made in a folder with make-mds, until SIGTERM.

One whose machine has another address now is started with that (-a), which it keeps. The others have to run, and follow it. If several have moved: configure-mds.`,
		Example: "  pstorage -c pcs1 mdsd -r /pstorage/pcs1-mds\n  pstorage -c pcs1 mdsd -r /pstorage/pcs1-mds -a 10.10.20.2",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			dir, err := a.ownFolder(dir, "mds")
			if err = cmp.Or(err, console.check()); err != nil {
				return err
			}
			d := daemonCommand{app: a, cluster: clusterName(dir), name: dir, lock: filepath.Join(dir, lockName), services: 1, metrics: metrics}
			err = d.run(cmd, func(ctx context.Context, h serviceEnv) (*running, error) {
				if err := a.settleMDS(ctx, dir, address, h.logger); err != nil {
					return nil, err
				}
				server, err := meta.Start(ctx, meta.Config{Dir: dir, Logger: h.logger, Registry: h.registry, InsecureNetwork: a.insecure, Machine: a.machineIn(clusterName(dir)), Report: h.self.Write,
					Version: version, Receivers: a.receivers(clusterName(dir)),
					TakeOver: blockstore.TakeOver(blockstore.Config{Logger: h.logger})})
				if err != nil {
					return nil, fmt.Errorf("metadata server in %s: %w", dir, explainMDS(dir, err))
				}
				h.self.State = func() (any, error) { return server.Describe() }
				leader, err := client.New([]string{server.ClientAddr()}, client.WithCluster(clusterName(dir)))
				if err != nil {
					return nil, errors.Join(err, server.Close())
				}
				h.self.Daemon.Number = uint64(server.ID())
				h.attend(leader)
				h.disks.Watch(smart.Metadata, server.ID(), dir)
				r := &running{urls: []string{"mds " + server.ClientAddr()}, failed: server.Failed(), close: func() error { return errors.Join(leader.Close(), server.Close()) }}
				if at, err := meta.AddressOf(dir); err == nil && address == "" {
					r.moved = readdressed(ctx, at, nextOfMDS(dir))
				}
				a.serveConsole(webConsole{at: console, server: server, cluster: clusterName(dir), flags: []string{"-c", clusterName(dir)}}, h.logger, r)
				if announced {
					r.close = announceMDS(dir, h.logger, r.close)
				}
				return r, nil
			})
			return removed.mark(err)
		},
	}
	cmd.Flags().StringVarP(&dir, "repository", "r", "", "`DIR` given to make-mds (default: the only one made on this machine)")
	cmd.Flags().StringVarP(&address, "address", "a", "", "new `HOST[:PORT]`, remembered (default: the one that it has)")
	cmd.Flags().BoolVar(&announced, "zeroconf", false, "announce the cluster's name and this address on the network that the server listens on")
	console.add(cmd)
	removed.add(cmd)
	metricsFlag(cmd, &metrics)
	a.daemonFlags(cmd)
	return cmd
}

// ownFolder returns the given folder, or else the folder of the only server of this kind that was
// made on this machine for the cluster. If there are several, it ignores those whose folders were
// deleted, which happens after a server was removed from the cluster.
func (a *app) ownFolder(dir, kind string) (string, error) {
	if dir != "" {
		return a.checkFolder(dir, kind)
	}
	if err := a.needCluster(); err != nil {
		return "", err
	}
	all, err := readServices(a.layout())
	if err != nil {
		return "", err
	}
	all = slices.DeleteFunc(all, func(s service) bool { return s.Kind != kind })
	if len(all) > 1 {
		all = slices.DeleteFunc(all, func(s service) bool { _, err := a.checkFolder(s.Dir, kind); return err != nil })
	}
	if len(all) != 1 {
		return "", usagef("which folder? Name it with -r DIR (%d were made here; list-services shows them)", len(all))
	}
	return a.checkFolder(all[0].Dir, kind)
}

var errNoServer = errors.New("there is no such folder")

// checkFolder checks that the folder holds a server of the cluster. So a mistyped path is not
// created, no lock file is left where make-mds needs an empty folder, and no server of another
// cluster is started or recovered.
func (a *app) checkFolder(dir, kind string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	if !isFolder(dir) {
		return "", a.explainMissing(dir, kind, fmt.Errorf("%s: %w", dir, errNoServer))
	}
	cluster, err := clusterOf(dir, kind)
	if errors.Is(err, meta.ErrNoServer) || errors.Is(err, cs.ErrNoIdentity) {
		return "", a.explainMissing(dir, kind, err)
	}
	if err == nil && a.cluster != "" && a.cluster != cluster {
		return "", usagef("the server in %s is of cluster %s, not of %s", dir, cluster, a.cluster)
	}
	return dir, nil
}

// clusterOf returns the name of the cluster for which the folder's server was made.
func clusterOf(dir, kind string) (string, error) {
	if kind == "mds" {
		return meta.ClusterOf(dir)
	}
	id, err := cs.LoadIdentity(dir)
	return id.Cluster, err
}
