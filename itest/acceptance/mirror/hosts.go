package mirror

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/admin/views"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/hosts"
)

const (
	// siteHosts is the number of storage hosts of a site. One more host runs the commands.
	siteHosts = 3
	// siteSpace is the size of the file system that the chunk servers of a site share.
	siteSpace = 1 << 30
)

// mirrorConnection matches an established connection to port 2560 in /proc/net/tcp.
var mirrorConnection = regexp.MustCompile(`:0A00 \S+ 01 `)

// clockPrograms maps the error of a clock to the program that has it.
type clockPrograms map[time.Duration]string

func withClocks(binary, dir string, offsets ...time.Duration) (all clockPrograms, err error) {
	all = clockPrograms{0: binary}
	for _, offset := range offsets {
		all[offset] = filepath.Join(dir, fmt.Sprint("pstorage+", offset))
		err = errors.Join(err, cluster.CopyWithClock(binary, all[offset], offset))
	}
	return all, err
}

// spreadSite is a site whose hosts each run a metadata server, a chunk server and a front end.
type spreadSite struct {
	mirrorSite
	programs clockPrograms
	skew     time.Duration // of the site's clocks
	machines []*hosts.Host
	fronts   [siteHosts]*cluster.Process
}

// newSpreadSite creates a site in a new directory. The site must be closed even if that fails.
func newSpreadSite(ctx context.Context, programs clockPrograms, skew time.Duration, dir string, net *hosts.Net, firstHost int) (s *spreadSite, err error) {
	s = &spreadSite{programs: programs, skew: skew}
	s.mirrorSite = mirrorSite{Cluster: &cluster.Cluster{Dir: dir}, name: filepath.Base(dir), volumeSize: faultVolumeSize, poll: time.Second}
	options := cluster.Options{Closed: true, MDS: siteHosts, Servers: siteHosts, Replicas: "3:2", DaemonEnv: map[string][]string{}}
	s.host = net.Host(firstHost + siteHosts)
	for i := range siteHosts {
		s.machines = append(s.machines, net.Host(firstHost+i))
		s.addresses = append(s.addresses, s.machines[i].Address())
		options.CSDirs = append(options.CSDirs, filepath.Join(s.disk(), s.hostName(i)))
		number := fmt.Sprint(i + 1)
		options.Hosts = append(options.Hosts, cluster.Host{Name: s.hostName(i), On: s.machines[i], Runs: []string{"mds" + number, "cs" + number, "targetd" + number}})
		if i > 0 {
			options.DaemonEnv["targetd"+number] = []string{"PSTORAGE_ROOT=" + s.root(i)}
		}
	}
	options.Hosts = append(options.Hosts, cluster.Host{On: s.host, Runs: []string{cluster.Admin}})
	if err := errors.Join(os.MkdirAll(s.disk(), 0o700), syscall.Mount("tmpfs", s.disk(), "tmpfs", 0, fmt.Sprint("size=", siteSpace))); err != nil {
		return s, err
	}
	c, err := cluster.New(ctx, programs[skew], dir, options)
	if err != nil {
		return s, err
	}
	s.Cluster, s.fronts[0] = c, c.Targets
	err = s.do(ctx, []string{"set-attr", "/", "chunk-size=4M"})
	for i := 1; i < siteHosts && err == nil; i++ {
		if err = errors.Join(os.Mkdir(s.root(i), 0o700), s.Join(ctx, s.root(i), "client,admin")); err == nil {
			err = s.startFront(ctx, i)
		}
	}
	return s, err
}

func (s *spreadSite) close() error {
	for i := range s.machines {
		s.kill(i)
	}
	return syscall.Unmount(s.disk(), syscall.MNT_DETACH)
}

func (s *spreadSite) disk() string          { return filepath.Join(s.Dir, "disk") }
func (s *spreadSite) hostName(i int) string { return fmt.Sprint(s.name, i+1) }

// root holds the identity of a further front end. The other daemons share that of the first.
func (s *spreadSite) root(i int) string { return filepath.Join(s.Dir, s.hostName(i)) }

func (s *spreadSite) startFront(ctx context.Context, i int) (err error) {
	if i == 0 {
		err = s.StartTargets(ctx)
		s.fronts[0] = s.Targets
		return err
	}
	s.fronts[i], err = s.Daemon(ctx, fmt.Sprint("targetd", i+1), "targetd", "--nbd", "unix:"+filepath.Join(s.root(i), "nbd"), "--iscsi", s.addresses[i]+":3260")
	return err
}

// kill ends all daemons of a host with SIGKILL.
func (s *spreadSite) kill(i int) {
	for _, daemons := range [][]*cluster.Process{s.fronts[:], s.CS, s.MDS} {
		if i < len(daemons) && daemons[i] != nil && !daemons[i].Ended() {
			daemons[i].Kill()
		}
	}
}

// revive starts the daemons that have ended, and waits until the site is healthy.
func (s *spreadSite) revive(ctx context.Context) error {
	for _, kind := range []struct {
		daemons []*cluster.Process
		start   func(context.Context, int) error
	}{{s.MDS, s.StartMDS}, {s.CS, s.StartCS}, {s.fronts[:], s.startFront}} {
		var starting errgroup.Group
		for i, p := range kind.daemons {
			if p.Ended() {
				starting.Go(func() error { return kind.start(ctx, i) })
			}
		}
		if err := starting.Wait(); err != nil {
			return err
		}
	}
	return errors.Join(s.AwaitMDS(ctx, siteHosts), s.WaitWhole(ctx, mirrorTimeout))
}

// cutPower ends a host without a word to its peers, whose connections must time out.
func (s *spreadSite) cutPower(i int) error {
	defer s.kill(i)
	return s.machines[i].Cut(hosts.Both)
}

// killLeader ends the leading metadata server with SIGKILL.
func (s *spreadSite) killLeader(ctx context.Context) error {
	i, err := s.Leader(ctx)
	if err == nil {
		s.MDS[i].Kill()
	}
	return err
}

// reboot kills all hosts, and starts them with clocks that are ahead of the site's usual time.
func (s *spreadSite) reboot(ctx context.Context, ahead time.Duration) error {
	for i := range s.machines {
		s.kill(i)
	}
	s.Binary = s.programs[s.skew+ahead]
	return s.revive(ctx)
}

// sender returns the host that runs the mirror's job.
func (s *spreadSite) sender(ctx context.Context) (int, error) {
	m, err := s.status(ctx)
	for i := range s.machines {
		if m.Host == s.hostName(i) {
			return i, nil
		}
	}
	return 0, errors.Join(fmt.Errorf("no host of site %s is sending: %+v", s.name, m), err)
}

// receiver returns the host to which the peer is connected.
func (s *spreadSite) receiver() (int, error) {
	i := slices.IndexFunc(s.fronts[:], func(p *cluster.Process) bool {
		sockets, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/tcp", p.PID())) // an ended process has none
		return mirrorConnection.Match(sockets)
	})
	if i < 0 {
		return 0, fmt.Errorf("no host of site %s is receiving", s.name)
	}
	return i, nil
}

// fill leaves no free space on the site's disks. It shrinks them, which is faster than writing.
func (s *spreadSite) fill() (err error) {
	for range 100 { // the kernel refuses if the chunk servers have written more in the meantime
		var disk syscall.Statfs_t
		if err = syscall.Statfs(s.disk(), &disk); err == nil {
			err = s.resizeDisk(int64(disk.Blocks-disk.Bfree) * disk.Bsize)
		}
		if !errors.Is(err, syscall.EINVAL) {
			break
		}
	}
	return err
}

func (s *spreadSite) resizeDisk(bytes int64) error {
	return syscall.Mount("tmpfs", s.disk(), "tmpfs", syscall.MS_REMOUNT, fmt.Sprint("size=", bytes))
}

// rotating reports whether the site is replacing its CA.
func (s *spreadSite) rotating(ctx context.Context) (bool, error) {
	state, err := s.State(ctx)
	return slices.ContainsFunc(state.Conditions, func(c views.Condition) bool { return c.Condition == "authority-change" }), err
}
