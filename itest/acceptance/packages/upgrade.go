package packages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pstorage/itest/harness/recipe"
)

const (
	// stillTime is how long a host is watched that must restart nothing.
	stillTime = 12 * time.Second
	// release is the commit whose installations have to go on working.
	release = "7c165fe"

	daemonUnits  = "pstorage-mdsd 'pstorage-csd@*' pstorage-targetd"
	awaitUpgrade = `while systemctl --quiet is-active pstorage-upgrade; do sleep 1; done
		exits 1 systemctl is-failed pstorage-upgrade`
)

// holdsStill runs lines on host i, and checks that its daemons keep running although the unit for
// upgrades has been started.
func (s *Site) holdsStill(ctx context.Context, i int, lines string) error {
	return s.on(ctx, i, fmt.Sprintf(`processes() { systemctl show --property MainPID %s | sort; }
		before=$(processes)
		%s
		sleep %v
		exits 4 p --timeout 3s upgrade-check
		systemctl is-active pstorage-upgrade
		[ "$(processes)" = "$before" ]`, daemonUnits, lines, stillTime.Seconds()))
}

// upgradeServers upgrades the first host while a metadata server is down, and then the others at
// once.
func (s *Site) upgradeServers(ctx context.Context) error {
	upgrade := versioned(s.format.upgrade, next)
	if err := errors.Join(s.on(ctx, 2, "systemctl stop pstorage-mdsd"), s.holdsStill(ctx, 0, upgrade), s.on(ctx, 2, "systemctl start pstorage-mdsd")); err != nil {
		return err
	}
	return s.onAll(ctx, "[ $(hostname) = host1 ] || "+upgrade+"\n"+awaitUpgrade)
}

// upgrade calls servers under load, restarts the front ends of all hosts at once, and checks that
// one daemon was down at a time.
func (s *Site) upgrade(ctx context.Context, servers func(context.Context) error) (string, error) {
	if err := s.healthy(ctx); err != nil {
		return "", err
	}
	forServers, err := s.withLoad(ctx, func() error { return servers(ctx) })
	if err != nil {
		return "", err
	}
	forFrontEnds, err := s.withLUN(ctx, func() error { return s.onAll(ctx, "p restart-services --front-ends") })
	if err != nil {
		return "", err
	}
	restarts, err := s.restarts(ctx)
	if err == nil {
		err = inTurn(restarts)
	}
	if err == nil {
		err = s.on(ctx, 1, `p upgrade-check --wait 1m | grep 'All daemons run version `+next+`'
			p ls | exits 1 grep upgrade
			p get-event | exits 1 grep 'was refused'`)
	}
	return fmt.Sprintf("%d daemons restarted one at a time; longest wait %v for servers, %v for front ends", len(restarts), forServers, forFrontEnds), err
}

// restart is when a daemon was last down, by the monotonic clock that all hosts share.
type restart struct {
	unit     string
	from, to int64 // microseconds
}

func (s *Site) restarts(ctx context.Context) (all []restart, err error) {
	for _, m := range s.machines {
		out, err := m.run(ctx, `systemctl show --property Id,ActiveExitTimestampMonotonic,ActiveEnterTimestampMonotonic `+daemonUnits+` |
			awk -F= '{ v[$1] = $2 } NR % 4 == 3 { print v["Id"], v["ActiveExitTimestampMonotonic"], v["ActiveEnterTimestampMonotonic"] }'`)
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(out) {
			var r restart
			if _, err := fmt.Sscan(line, &r.unit, &r.from, &r.to); err != nil {
				return nil, fmt.Errorf("%q: %w", line, err)
			}
			all = append(all, r)
		}
	}
	slices.SortFunc(all, func(a, b restart) int { return cmp.Compare(a.from, b.from) })
	return all, nil
}

// inTurn checks that restarts do not overlap, and are in the order of an upgrade.
func inTurn(all []restart) error {
	stage := func(r restart) int {
		return slices.IndexFunc([]string{"mdsd", "csd", "targetd"}, func(kind string) bool { return strings.HasPrefix(r.unit, "pstorage-"+kind) })
	}
	for i, r := range all {
		if r.from == 0 || i > 0 && (r.from < all[i-1].to || stage(r) < stage(all[i-1])) {
			return fmt.Errorf("%s was not restarted in its turn: %v", r.unit, all)
		}
	}
	return nil
}

// FromRelease makes a cluster with what the release's make install gives, and moves it to the
// packages under load. It needs the repository's history.
func (s *Site) FromRelease(ctx context.Context) (said string, err error) {
	err = doAll(ctx,
		step{"install the release", s.installRelease},
		step{"serve", s.serve},
		step{"install the package", func(ctx context.Context) error {
			return s.onAll(ctx, versioned(s.format.install, next)+" 2>&1 | tee /root/said\ngrep 'make uninstall' /root/said\n"+awaitUpgrade+`
				exits 1 test -e /etc/pstorage/host_id`)
		}},
		step{"uninstall the release", s.uninstallRelease},
		step{"upgrade", func(ctx context.Context) (err error) {
			said, err = s.upgrade(ctx, func(ctx context.Context) error {
				return s.onAll(ctx, "systemctl start pstorage-upgrade\n"+awaitUpgrade)
			})
			return err
		}},
		step{"reboot", s.reboot})
	return said, err
}

func (s *Site) installRelease(ctx context.Context) error {
	source := filepath.Join(s.dir, release)
	err := run(ctx, "sh", "-ec", `mkdir "$1"; git archive "$2" | tar -x -C "$1"`, "sh", source, release)
	for i := 0; i < len(s.machines) && err == nil; i++ {
		join := "-b " + recipe.Address(0)
		if i == 0 {
			join = "-I"
		}
		err = errors.Join(run(ctx, "make", "-C", source, "install", "DESTDIR="+s.machines[i].root), s.on(ctx, i, `mkdir -p /etc/pstorage
			printf '%s\n' CLUSTER=pcs1 {MDSD,CSD,TARGETD}_ARGS=--insecure-network >/etc/pstorage/daemons.env
			echo secret >/root/password
			p make-mds `+join+" -a "+recipe.Address(i)+` -r /pstorage/disk1/mds --password-file /root/password --insecure-network
			systemctl daemon-reload
			systemctl enable --now pstorage-mdsd
			for disk in disk1 disk2; do
				p make-cs -r /pstorage/$disk/cs --insecure-network
				systemctl enable --now pstorage-csd@pstorage-$disk-cs
			done
			systemctl enable --now pstorage-targetd`))
	}
	return err
}

func (s *Site) uninstallRelease(ctx context.Context) (err error) {
	for _, m := range s.machines {
		err = errors.Join(err, s.make(ctx, "uninstall", next, "DESTDIR="+m.root))
	}
	return errors.Join(err, s.onAll(ctx, `systemctl daemon-reload; [ -z "$(find /usr/local -name '*pstorage*' ! -type d)" ]`))
}
