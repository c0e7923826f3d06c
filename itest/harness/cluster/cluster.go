package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"pstorage/itest/harness/hosts"
	"pstorage/itest/harness/ports"
)

// Name is the name of the clusters created here.
const Name = "test"

// Options of a cluster of processes. The zero value means one metadata server and three chunk
// servers.
type Options struct {
	MDS      int      // metadata servers; 0: one
	Servers  int      // chunk servers; 0: three
	CSDirs   []string // folders of the chunk servers, in order; empty: within the cluster's folder
	Replicas string   // of all volumes; empty: 3:2, or what the number of servers allows
	Journal  int      // MB of each chunk server's write journal; 0: none
	Metrics  bool     // every daemon serves its metrics page
	Consoles bool     // every metadata server serves a web console, on a free port
	Env      []string // of all daemons
	Targets  []string // more flags of the front ends
	Closed   bool     // everybody has to prove who they are, on encrypted connections
	// DaemonEnv has further variables for single daemons, by name.
	DaemonEnv map[string][]string
	// Hosts puts the daemons on separate hosts. Those that no host lists run on the first one. Without
	// hosts, all run on this machine's loopback.
	Hosts []Host
	// Layout is the network between the hosts; zero: the plain one.
	Layout hosts.Layout
	// Place replaces Hosts for daemons that share a host, but need their own addresses or relays.
	Place func(name string) Place
}

// Cluster is a set of metadata servers, chunk servers and front ends, each in its own process.
type Cluster struct {
	Dir, Binary string
	MDS         []*Process
	CS          []*Process
	Targets     *Process
	Net         *hosts.Net // the switch of Options.Hosts, if the cluster has created them

	csDirs       []string
	mdsAddresses []string
	frontEnds    []*FrontEnd
	options      Options
}

// New creates a cluster in a folder and starts all of it.
func New(ctx context.Context, binary, dir string, o Options) (*Cluster, error) {
	if o.Servers == 0 {
		o.Servers = 3
	}
	c := &Cluster{Dir: dir, Binary: binary, options: o}
	if err := c.start(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// Open starts a cluster that New has created, with the same options. Its folder may have been moved
// since.
func Open(ctx context.Context, binary, dir string, o Options) (*Cluster, error) {
	if o.Servers == 0 {
		o.Servers = 3
	}
	c := &Cluster{Dir: dir, Binary: binary, options: o, MDS: make([]*Process, max(o.MDS, 1)), CS: make([]*Process, o.Servers)}
	if err := c.open(ctx); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

func (c *Cluster) open(ctx context.Context) error {
	for i := range c.MDS {
		if err := c.StartMDS(ctx, i); err != nil {
			return err
		}
	}
	for i := range c.CS {
		c.csDirs = append(c.csDirs, c.csDir(i))
		if err := c.StartCS(ctx, i); err != nil {
			return err
		}
	}
	return c.StartTargets(ctx)
}

func (c *Cluster) start(ctx context.Context) (err error) {
	if err := c.connect(); err != nil {
		return err
	}
	c.MDS = make([]*Process, max(c.options.MDS, 1))
	for i := range c.MDS {
		if err := c.makeMDS(ctx, i); err != nil {
			return err
		}
	}
	if err := c.AwaitMDS(ctx, len(c.MDS)); err != nil {
		return err
	}
	c.CS = make([]*Process, c.options.Servers)
	for i := range c.CS {
		if err := c.makeCS(ctx, i); err != nil {
			return err
		}
	}
	replicas := c.options.Replicas
	if replicas == "" {
		replicas = strconv.Itoa(min(len(c.CS), 3))
	}
	if _, err := c.Run(ctx, "set-attr", "/", "failure-domain=disk", "replicas="+replicas); err != nil {
		return err
	}
	if err := c.StartTargets(ctx); err != nil || !c.options.Closed {
		return err
	}
	return c.Protect(ctx)
}

// makeMDS creates and starts metadata server i, counted from 0.
func (c *Cluster) makeMDS(ctx context.Context, i int) error {
	at := c.Place(mdsName(i))
	address, err := at.pair()
	if err != nil {
		return err
	}
	args := []string{"make-mds", "-a", address, "-r", c.MDSDir(i)}
	if i == 0 {
		args = append(args, "-I")
	}
	c.mdsAddresses = append(c.mdsAddresses, address)
	if _, err := c.RunAt(ctx, at, append(args, at.flags()...)...); err != nil {
		return err
	}
	return c.StartMDS(ctx, i)
}

// makeCS creates and starts chunk server i, counted from 0.
func (c *Cluster) makeCS(ctx context.Context, i int) error {
	dir := c.csDir(i)
	c.csDirs = append(c.csDirs, dir)
	args := []string{"make-cs", "-r", dir}
	if c.options.Journal > 0 {
		args = append(args, "-j", c.JournalDir(i), "-s", strconv.Itoa(c.options.Journal))
	}
	at := c.Place(csName(i))
	if at.IP != loopback {
		args = append(args, "-a", at.address(csPort))
	}
	if _, err := c.RunAt(ctx, at, append(args, at.flags()...)...); err != nil {
		return err
	}
	return c.StartCS(ctx, i)
}

// csDir returns the folder of chunk server i, which may not exist yet.
func (c *Cluster) csDir(i int) string {
	if i < len(c.options.CSDirs) {
		return c.options.CSDirs[i]
	}
	return filepath.Join(c.Dir, csName(i))
}

// StartMDS starts metadata server i.
func (c *Cluster) StartMDS(ctx context.Context, i int) (err error) {
	args := []string{"-r", c.MDSDir(i)}
	if c.options.Consoles {
		args = append(args, "--console", loopback+":0")
	}
	c.MDS[i], err = c.Daemon(ctx, mdsName(i), "mdsd", args...)
	return err
}

// MDSDir returns the folder of metadata server i.
func (c *Cluster) MDSDir(i int) string { return filepath.Join(c.Dir, mdsName(i)) }

func mdsName(i int) string { return "mds" + strconv.Itoa(i+1) }
func csName(i int) string  { return "cs" + strconv.Itoa(i+1) }

// StartCS starts chunk server i, counted from 0.
func (c *Cluster) StartCS(ctx context.Context, i int) (err error) {
	c.CS[i], err = c.Daemon(ctx, csName(i), "csd", "-r", c.csDirs[i])
	return err
}

// CSDir returns the folder of chunk server i.
func (c *Cluster) CSDir(i int) string { return c.csDirs[i] }

// JournalDir returns the folder of chunk server i's write journal, if the server was created with
// one.
func (c *Cluster) JournalDir(i int) string { return filepath.Join(c.Dir, csName(i)+"-journal") }

// StartTargets starts the front ends. If they ran before, they get the same addresses.
func (c *Cluster) StartTargets(ctx context.Context) (err error) {
	port, err := ports.Free() // with port 0, another program could take the ports during a restart
	if err != nil {
		return err
	}
	at := c.Place(targetsName)
	nbd, iscsi := at.address(strconv.Itoa(port)), at.address(strconv.Itoa(port+1))
	switch {
	case c.Targets != nil:
		nbd, iscsi = c.nbdAddress(), c.iscsiAddress()
	case at.IP != loopback:
		nbd = "unix:" + filepath.Join(c.Dir, "nbd") // its clients run on no host of the cluster
	}
	c.Targets, err = c.Daemon(ctx, targetsName, "targetd", append([]string{"--nbd", nbd, "--iscsi", iscsi}, c.options.Targets...)...)
	return err
}

// Daemon starts another pstorage daemon, at the place for its name.
func (c *Cluster) Daemon(ctx context.Context, name, command string, args ...string) (*Process, error) {
	at := c.Place(name)
	line := append(at.Enter, c.Binary, "-c", Name, command)
	line = append(append(line, args...), at.flags()...)
	metrics := ""
	if c.options.Metrics {
		port, err := ports.Free()
		if err != nil {
			return nil, err
		}
		metrics = at.address(strconv.Itoa(port))
		line = append(line, "--metrics", metrics)
	}
	p, err := Start(ctx, name, filepath.Join(c.Dir, name+".log"), c.env(), line...)
	if p != nil {
		p.metrics = metrics
	}
	return p, err
}

func (c *Cluster) env() []string { return append([]string{"PSTORAGE_ROOT=" + c.Dir}, c.options.Env...) }

// Run runs a pstorage command on the cluster, and returns its output.
func (c *Cluster) Run(ctx context.Context, args ...string) (string, error) {
	return c.RunAt(ctx, c.Place(Admin), args...)
}

// RunWith is Run with input for the command.
func (c *Cluster) RunWith(ctx context.Context, input string, args ...string) (string, error) {
	return c.run(ctx, c.Place(Admin), nil, input, args...)
}

// RunAt runs a pstorage command at a place.
func (c *Cluster) RunAt(ctx context.Context, at Place, args ...string) (string, error) {
	return c.run(ctx, at, nil, "", args...)
}

func (c *Cluster) run(ctx context.Context, at Place, env []string, input string, args ...string) (string, error) {
	line := append(at.Enter, c.Binary, "-c", Name)
	line = append(line, args...)
	command := exec.CommandContext(ctx, line[0], line[1:]...)
	command.Env = append(os.Environ(), append(c.env(), env...)...)
	command.Stdin = strings.NewReader(input)
	out, err := command.CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("pstorage %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return string(out), nil
}

// nbdAddress returns targetd's NBD address, HOST:PORT or unix:PATH.
func (c *Cluster) nbdAddress() string { return nbdAddress(c.Targets) }

func (c *Cluster) iscsiAddress() string { return iscsiAddress(c.Targets) }

func iscsiAddress(targets *Process) string {
	return strings.TrimSuffix(strings.TrimPrefix(targets.URL("iscsi://"), "iscsi://"), "/")
}

// NBD returns the URI of a volume.
func (c *Cluster) NBD(volume string) string { return NBDOf(c.Targets, volume) }

// ISCSI returns the URL of a volume.
func (c *Cluster) ISCSI(volume string) string { return iscsiOf(c.Targets, volume) }

func iscsiOf(targets *Process, volume string) string {
	return "iscsi://" + iscsiAddress(targets) + "/iqn.2014-04.com.pstorage:" + volume + "/1"
}

// Processes returns all processes that were started, front ends first.
func (c *Cluster) Processes() (all []*Process) {
	for _, f := range c.frontEnds {
		all = append(all, f.Process)
	}
	all = append(all, c.Targets)
	all = append(all, c.CS...)
	all = append(all, c.MDS...)
	running := all[:0]
	for _, p := range all {
		if p != nil {
			running = append(running, p)
		}
	}
	return running
}

// Stop stops all processes that still run, front ends first.
func (c *Cluster) Stop() error {
	var errs []error
	for _, p := range c.Processes() {
		if !p.Ended() {
			_, err := p.Stop()
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
