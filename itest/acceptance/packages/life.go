package packages

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pstorage/itest/harness/recipe"
)

// scriptTimeout is how long the package manager may take while the cluster is down.
const scriptTimeout = time.Minute

func versioned(command, version string) string {
	return strings.ReplaceAll(command, "VERSION", version)
}

// step is a part of a trial.
type step struct {
	name string
	do   func(context.Context) error
}

func doAll(ctx context.Context, steps ...step) error {
	for _, s := range steps {
		began := time.Now()
		if err := s.do(ctx); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		fmt.Printf("      %s: %v\n", s.name, time.Since(began).Round(time.Second))
	}
	return nil
}

// Life installs the package, makes a cluster by the manual, upgrades it under load, and removes and
// purges the package.
func (s *Site) Life(ctx context.Context) (said string, err error) {
	err = doAll(ctx,
		step{"install, and follow the manual", s.followManual},
		step{"the guide's services and names", s.useGuide},
		step{"serve", s.serve},
		step{"upgrade", func(ctx context.Context) (err error) {
			said, err = s.upgrade(ctx, s.upgradeServers)
			return err
		}},
		step{"reboot", s.reboot},
		step{"upgrade while the cluster is down", s.upgradeWhileDown},
		step{"remove and install", func(ctx context.Context) error { return s.reinstall(ctx, s.format.remove) }},
		step{"purge and install", func(ctx context.Context) error { return s.reinstall(ctx, s.format.purge) }},
		step{"retire a chunk server", s.retire})
	return said, err
}

// followManual follows the recipe, whose first step installs from the source.
func (s *Site) followManual(ctx context.Context) error {
	steps, err := recipe.Read("docs/how-to/manual-setup.md")
	if err != nil {
		return err
	}
	steps[0].Lines = versioned(s.format.install, first)
	for _, step := range steps {
		for i := range s.machines {
			if step.IsFor(i) && err == nil {
				err = s.on(ctx, i, step.Answered())
			}
		}
	}
	return err
}

func (s *Site) useGuide(ctx context.Context) error {
	return s.onAll(ctx, `grep -Eq '^host[123]-[0-9a-f]{8}$' /etc/pstorage/host_id
		pstorage-make-cs -c pcs1 -r '/pstorage/pcs1-cs 2' | grep 'systemctl enable --now pstorage-csd$'
		running() { [ $(p list-services -C | grep -c running) = $1 ]; }
		service pstorage-csd start; until running 2; do sleep 1; done
		service pstorage-csd stop; running 0
		systemctl start pstorage-csd@pstorage-disk1-cs; running 1
		service pstorage-csd restart; running 2
		service shamand status
		for page in pstorage pstorage-{mount,overview,discovery,config-files,set-attr,iscsi-create} shaman ploop; do man $page | grep -q DESCRIPTION; done
		. /usr/share/bash-completion/bash_completion; . /usr/share/bash-completion/completions/shaman; complete -p shaman
		shaman __complete mo | grep move-to
		useradd -G pstorage member; runuser -u member -- pstorage -c pcs1 ls
		useradd stranger; exits 5 runuser -u stranger -- pstorage -c pcs1 ls`)
}

// reboot checks the order in which a host's daemons stop, and that they come back.
func (s *Site) reboot(ctx context.Context) error {
	m := s.machines[2]
	if err := errors.Join(m.powerOff(), m.powerOn(ctx)); err != nil {
		return err
	}
	out, err := m.run(ctx, `journalctl --output cat _PID=1 --boot -1 | sed -En 's/^(Stopping|Stopped) pstorage-(targetd|csd@|mdsd).*/\1 \2/p' | tail -n 8`)
	got := slices.Compact(strings.Split(strings.TrimSpace(out), "\n"))
	want := []string{"Stopping targetd", "Stopped targetd", "Stopping csd@", "Stopped csd@", "Stopping mdsd", "Stopped mdsd"}
	if err != nil || !slices.Equal(got, want) {
		return errors.Join(err, fmt.Errorf("the order of the shutdown was %q", got))
	}
	return s.checkData(ctx)
}

// upgradeWhileDown installs a package while no metadata server runs.
func (s *Site) upgradeWhileDown(ctx context.Context) error {
	if err := s.onAll(ctx, "systemctl stop pstorage-mdsd"); err != nil {
		return err
	}
	began := time.Now()
	if err := s.holdsStill(ctx, 0, versioned(s.format.upgrade, next)); err != nil {
		return err
	}
	if took := time.Since(began); took > scriptTimeout+stillTime {
		return fmt.Errorf("the package manager took %v", took-stillTime)
	}
	if err := s.onAll(ctx, "systemctl start pstorage-mdsd"); err != nil {
		return err
	}
	return errors.Join(s.on(ctx, 0, awaitUpgrade+"\np restart-services --dry-run | exits 1 grep csd"), s.checkData(ctx))
}

// reinstall removes the package from all hosts, and installs it again.
func (s *Site) reinstall(ctx context.Context, remove string) error {
	err := s.onAll(ctx, `find /etc/pstorage /var/lib/pstorage/host.id -type f -exec sha256sum {} + >/root/settings
		`+remove+`
		exits 1 pgrep pstorage
		[ -z "$(find /usr -name '*pstorage*')" ]
		sha256sum --quiet --check /root/settings`)
	if err != nil {
		return err
	}
	if err := s.onAll(ctx, versioned(s.format.install, next)+"\nsha256sum --quiet --check /root/settings"); err != nil {
		return err
	}
	if err := errors.Join(s.checkData(ctx), await(ctx, func() error { return s.on(ctx, 0, "p iscsi list | grep running") })); err != nil {
		return err
	}
	_, err = s.withLUN(ctx, func() error { return nil })
	return err
}

// retire removes a chunk server and its folder. The unit of all chunk servers goes on without it.
func (s *Site) retire(ctx context.Context) error {
	return s.on(ctx, 2, `p rm-cs -y --wait $(awk '/pcs1-cs 2/ { print $2 }' /etc/pstorage/clusters/pcs1/services.list)
		while systemctl cat pstorage-csd | grep -q pcs1; do sleep 1; done
		service pstorage-csd stop
		rm -r '/pstorage/pcs1-cs 2'
		service pstorage-csd start`)
}
