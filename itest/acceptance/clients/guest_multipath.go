package clients

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/hosts"
)

const (
	// emulation is how much longer than its timers a guest with emulated processors may take. Even
	// so, a write must not have to wait for the timer of its SCSI command (30 s).
	emulation = 8 * time.Second

	secondPortal = "10.77.0.101"
)

// multipathDisk is a guest that writes to a volume over two paths.
type multipathDisk struct {
	writer
	net     *hosts.Net
	portals []string
	timers  time.Duration // how long the guest's kernel takes by its timers to leave a path that was cut
	results []string      // one for each cut
}

// guestMultipath cuts the paths of a guest's multipath disk while it writes.
func (j *runner) guestMultipath(ctx context.Context) (string, error) {
	return trial.WithGuestNetwork(ctx, j.cutPaths)
}

func (j *runner) cutPaths(ctx context.Context, net *hosts.Net) (said string, err error) {
	up, err := j.upOnHost(ctx, net.Host(0))
	if err != nil {
		return "", err
	}
	defer func() { err = trial.StopProcess(up, err) }()
	m := &multipathDisk{net: net, portals: []string{net.Host(0).Address(), secondPortal}}
	if err := m.boot(ctx, j); err != nil {
		return "", err
	}
	defer m.guest.Kill()
	return m.run(ctx)
}

// upOnHost starts a cluster whose volume v has portals at two addresses of the host.
func (j *runner) upOnHost(ctx context.Context, host *hosts.Host) (*cluster.Process, error) {
	if err := host.Alias(secondPortal); err != nil {
		return nil, err
	}
	line := append(host.Enter(), j.Binary, "up", "--data", filepath.Join(j.Dir, "data"), "--volume", "v=1G", "--nbd", "",
		"--insecure-network", "--iscsi", host.Address()+":3260,"+secondPortal+":3260")
	return cluster.Start(ctx, "up", filepath.Join(j.Dir, "up.log"), nil, line...)
}

// boot boots the guest with a network card on the hosts' switch, and with the settings that the
// documentation recommends.
func (m *multipathDisk) boot(ctx context.Context, j *runner) (err error) {
	settings, err := j.recommendedSettings()
	if err != nil {
		return err
	}
	m.guest, err = j.BootOnSwitch(ctx, m.net, "multipath.sh", append(settings, "-f", guestWriter)...)
	return err
}

// recommendedSettings returns the options that give a guest the documented iscsid.conf and
// multipath.conf.
func (j *runner) recommendedSettings() (options []string, err error) {
	for name, heading := range map[string]string{"iscsid.conf": "### Linux (open-iscsi)", "multipath.conf": "### Linux multipath"} {
		path := filepath.Join(j.Dir, name)
		if err := trial.WriteRecommended(heading, path); err != nil {
			return nil, err
		}
		options = append(options, "-f", path)
	}
	return options, nil
}

// run cuts one path, then the other, then both.
func (m *multipathDisk) run(ctx context.Context) (string, error) {
	if err := m.attach(ctx); err != nil {
		return "", err
	}
	for _, portals := range [][]string{m.portals[:1], m.portals[1:], m.portals} {
		if err := m.cut(ctx, portals); err != nil {
			return "", fmt.Errorf("%s cut: %w", strings.Join(portals, " and "), err)
		}
	}
	writes, err := m.number(ctx, "written")
	for _, command := range []string{"finish", "detach"} {
		if err == nil {
			_, err = m.guest.Do(ctx, command)
		}
	}
	return fmt.Sprintf("%d synced writes, no error, all read back; the initiator's timers allow %v.\n      %s",
		writes, m.timers, strings.Join(m.results, "\n      ")), err
}

// attach makes one disk of both paths, and starts the writer.
func (m *multipathDisk) attach(ctx context.Context) error {
	if _, err := m.guest.Do(ctx, "attach "+strings.Join(m.portals, " ")); err != nil {
		return err
	}
	if _, err := m.wait(ctx, "active_paths", len(m.portals)); err != nil {
		return err
	}
	seconds, err := m.number(ctx, "timers")
	m.timers = time.Duration(seconds) * time.Second
	if err == nil {
		_, err = m.guest.Do(ctx, "begin")
	}
	return err
}

// cut drops the packets of some portals. If a path is left, it waits until the guest has noticed
// and writes again. Then it heals the portals, and waits until both paths are used again.
func (m *multipathDisk) cut(ctx context.Context, portals []string) error {
	if err := m.more(ctx); err != nil {
		return err
	}
	before, err := m.number(ctx, "written")
	if err != nil {
		return err
	}
	for _, p := range portals {
		err = errors.Join(err, m.net.CutAddress(p))
	}
	left, began := len(m.portals)-len(portals), time.Now()
	if err == nil {
		_, err = m.wait(ctx, "failed_paths", len(portals))
	}
	if err == nil && left > 0 {
		err = m.more(ctx)
	}
	held := time.Since(began)
	if err := errors.Join(err, m.net.Heal()); err != nil {
		return err
	}
	healed, err := m.wait(ctx, "active_paths", len(m.portals))
	if err == nil {
		err = m.more(ctx)
	}
	longest, longestErr := m.number(ctx, fmt.Sprintf("longest %d", before+1))
	if err := errors.Join(err, longestErr); err != nil {
		return err
	}
	limit := m.timers
	if left == 0 {
		limit = held + healed
	}
	return m.assess(portals, held, healed, time.Duration(longest)*time.Microsecond, limit)
}

// assess records how long a cut held up the guest, and returns an error if that was too long.
func (m *multipathDisk) assess(portals []string, held, healed, longest, limit time.Duration) error {
	tenth := func(d time.Duration) time.Duration { return d.Round(100 * time.Millisecond) }
	m.results = append(m.results, fmt.Sprintf("%s cut for %v: a write took %v; both paths active %v after it was healed",
		strings.Join(portals, " and "), tenth(held), tenth(longest), tenth(healed)))
	if longest > limit+emulation {
		return fmt.Errorf("a write took %v, over %v", longest, limit)
	}
	return nil
}
