package packages

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/itest/harness/failover"
	"pstorage/itest/harness/hosts"
	"pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/recipe"
	"pstorage/itest/harness/workload"
)

const (
	// The packages' versions.
	first, next = "1.0.0", "1.0.1"

	target     = "iqn.2014-04.com.pstorage:t1"
	nbdSocket  = "/pstorage/nbd.sock"
	loadedSize = 64 << 20
)

// Format says how a kind of package is installed. In a command, VERSION stands for the version.
type Format struct{ install, upgrade, remove, purge string }

// The formats. Debian's rpm knows nothing of the files that dpkg has installed, hence --nodeps.
var (
	Deb = Format{
		install: "apt-get install -y --no-install-recommends /packages/pstorage_VERSION-1_*.deb",
		upgrade: "apt-get install -y --no-install-recommends --reinstall /packages/pstorage_VERSION-1_*.deb",
		remove:  "apt-get remove -y pstorage", purge: "apt-get purge -y pstorage",
	}
	RPM = Format{
		install: "rpm --install --nodeps /packages/pstorage-VERSION-1.*.rpm",
		upgrade: "rpm --upgrade --replacepkgs --nodeps /packages/pstorage-VERSION-1.*.rpm",
		remove:  "rpm --erase pstorage", purge: "rpm --erase pstorage",
	}
)

// Site is three hosts on which nothing of pstorage is installed at first.
type Site struct {
	dir      string
	format   Format
	net      *hosts.Net
	machines []*machine
	spare    *machine // a fourth host, which is not part of the cluster at first; nil: none
	portal   string   // the address of the target
}

// Layout says what a site has.
type Layout struct {
	Format   Format
	Versions []string // of the packages
	Disks    int      // empty loop devices per host
	Spare    bool     // there is a fourth host
}

// NewSite builds the packages of the source in the current directory, and boots the hosts.
func NewSite(ctx context.Context, dir string, layout Layout) (_ *Site, err error) {
	if err := workload.Need("mmdebstrap", "systemd-nspawn", "make", "fio", "qemu-io"); err != nil {
		return nil, err
	}
	s := &Site{dir: dir, format: layout.Format, portal: recipe.Address(0)}
	base := filepath.Join(dir, "debian")
	var making errgroup.Group
	making.Go(func() error { return makeRoot(ctx, base) })
	making.Go(func() (err error) {
		for _, version := range layout.Versions {
			err = errors.Join(err, s.make(ctx, "packages", version))
		}
		return err
	})
	if err := making.Wait(); err != nil {
		return nil, err
	}
	if s.net, err = hosts.New(5); err != nil {
		return nil, err
	}
	err = s.net.Host(3).Alias(recipe.Address(3))
	for i := 0; i < 3 && err == nil; i++ {
		var m *machine
		m, err = s.newMachine(ctx, i, base, layout.Disks)
		s.machines = append(s.machines, m)
	}
	if err == nil && layout.Spare {
		s.spare, err = s.newMachine(ctx, 4, base, layout.Disks)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// newMachine boots a copy of the root in base, in network namespace i. It also returns a machine
// that has failed to boot, which must be cleaned up.
func (s *Site) newMachine(ctx context.Context, i int, base string, disks int) (*machine, error) {
	name := fmt.Sprintf("host%d", i+1)
	m := &machine{name: name, root: filepath.Join(s.dir, name), packages: filepath.Join(s.dir, "packages"), net: s.net.Host(i)}
	err := errors.Join(m.net.Renumber(recipe.Address(i)), run(ctx, "cp", "-a", base, m.root), os.MkdirAll(m.path("pstorage/disk1"), 0o755))
	for range disks {
		err = errors.Join(err, m.addDisk(ctx))
	}
	if err != nil {
		return m, err
	}
	return m, m.powerOn(ctx)
}

// make runs make for a version, and leaves bin/pstorage as it is.
func (s *Site) make(ctx context.Context, goal, version string, more ...string) error {
	return runMake(ctx, s.dir, goal, version, more...)
}

// runMake is Site.make for any directory.
func runMake(ctx context.Context, dir, goal, version string, more ...string) error {
	return run(ctx, append([]string{"make", goal, "VERSION=" + version,
		"PROGRAM=" + filepath.Join(dir, "pstorage-"+version), "PACKAGES=" + filepath.Join(dir, "packages")}, more...)...)
}

// Close shuts the hosts down. Their journals stay in their roots.
func (s *Site) Close() (err error) {
	for _, m := range s.machines {
		err = errors.Join(err, m.powerOff(), m.detachDisks())
	}
	if s.spare != nil {
		err = errors.Join(err, s.spare.powerOff(), s.spare.detachDisks())
	}
	s.net.Close()
	return err
}

// on runs lines on host i.
func (s *Site) on(ctx context.Context, i int, lines string) error {
	_, err := s.machines[i].run(ctx, lines)
	return err
}

// onAll runs lines on all hosts at once.
func (s *Site) onAll(ctx context.Context, lines string) error {
	var all errgroup.Group
	for i := range s.machines {
		all.Go(func() error { return s.on(ctx, i, lines) })
	}
	return all.Wait()
}

// healthy waits until all servers are up, and no replica is missing.
func (s *Site) healthy(ctx context.Context) error {
	return s.on(ctx, 0, "p upgrade-check --wait 3m")
}

// serve makes a LUN on the first host, and two volumes that the second serves: one for fio, and one
// whose content is checked in the end.
func (s *Site) serve(ctx context.Context) error {
	err := s.on(ctx, 1, `sed -i 's|^TARGETD_ARGS=.*|TARGETD_ARGS=--nbd unix:`+nbdSocket+`|' /etc/pstorage/daemons.env
		systemctl restart pstorage-targetd
		p create loaded -s 1G --chunk-size 4M
		p create kept -s 1G --chunk-size 4M`)
	if err != nil {
		return err
	}
	return errors.Join(
		s.on(ctx, 0, "p iscsi create -n t1 -a "+s.portal+"; p iscsi lun-add -t t1 -l 1 -s 1G; p iscsi start -t t1"),
		run(ctx, "qemu-io", "-f", "raw", "-c", "write -P 0x5a 0 32M", "-c", "flush", s.nbd("kept")))
}

func (s *Site) nbd(volume string) string {
	return "nbd+unix:///" + volume + "?socket=" + s.machines[1].path(nbdSocket)
}

// checkData waits for the cluster, and reads what serve has written.
func (s *Site) checkData(ctx context.Context) error {
	if err := s.healthy(ctx); err != nil {
		return err
	}
	return await(ctx, func() error { return run(ctx, "qemu-io", "-f", "raw", "-c", "read -P 0x5a 0 32M", s.nbd("kept")) })
}

// withLUN calls f while an initiator writes to the LUN and compares. It returns the longest time
// that a request took.
func (s *Site) withLUN(ctx context.Context, f func() error) (time.Duration, error) {
	client := s.net.Host(3)
	user, err := failover.StartUser(func(initiator string) (session *iscsi.Session, err error) {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		err = client.Do(func() (err error) {
			session, err = iscsi.Login(ctx, s.portal+":3260", iscsi.Options{Initiator: initiator, Target: target})
			return err
		})
		return session, err
	})
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if err = f(); err == nil {
		err = user.Await(ctx)
	}
	_, stopErr := user.Stop()
	return user.Longest(began, time.Now()).Round(10 * time.Millisecond), errors.Join(err, stopErr)
}

// withLoad is withLUN, with fio writing to another volume and verifying it meanwhile.
func (s *Site) withLoad(ctx context.Context, f func() error) (time.Duration, error) {
	stop := make(chan struct{})
	var load errgroup.Group
	var result workload.FioResult
	load.Go(func() (err error) {
		result, _, err = workload.FioUntil(ctx, s.nbd("loaded"), s.dir, loadedSize, stop)
		return err
	})
	longest, err := s.withLUN(ctx, f)
	close(stop)
	err = errors.Join(err, load.Wait())
	return max(longest, result.Longest.Round(10*time.Millisecond)), err
}
