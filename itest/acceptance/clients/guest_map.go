package clients

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"pstorage/internal/retry"
	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/hosts"
)

const (
	// mapCut is how long the guest's server is cut off. It is longer than the kernel's TCP waits
	// for an answer.
	mapCut = 25 * time.Second
	mapNBD = ":10809"
)

// mappedDisk is a guest whose disk is a volume, mapped with the kernel's NBD client.
type mappedDisk struct {
	writer
	j       *runner
	net     *hosts.Net
	up      *cluster.Process
	results []string
}

// guestMap lets a guest map a volume with pstorage-nbd. While the guest writes, it takes away the
// server and the keeper process.
func (j *runner) guestMap(ctx context.Context) (string, error) {
	return trial.WithGuestNetwork(ctx, j.mapVolume)
}

func (j *runner) mapVolume(ctx context.Context, net *hosts.Net) (said string, err error) {
	m := &mappedDisk{j: j, net: net}
	if err := m.serve(ctx); err != nil {
		return "", err
	}
	defer func() { err = trial.StopProcess(m.up, err) }()
	if m.guest, err = j.BootOnSwitch(ctx, net, "map.sh", "-f", guestWriter, "-f", j.Binary); err != nil {
		return "", err
	}
	defer m.guest.Kill()
	if err := m.run(ctx); err != nil {
		_, why := m.guest.Do(context.WithoutCancel(ctx), "explain")
		return "", errors.Join(err, why)
	}
	return strings.Join(m.results, "; "), nil
}

// serve starts the cluster, at the same address each time.
func (m *mappedDisk) serve(ctx context.Context) (err error) {
	host := m.net.Host(0)
	m.up, err = cluster.Start(ctx, "up", filepath.Join(m.j.Dir, "up.log"), nil, append(host.Enter(), m.j.Binary, "up", "--data",
		filepath.Join(m.j.Dir, "data"), "--volume", "v=1G", "--nbd", host.Address()+mapNBD, "--iscsi", "", "--insecure-network")...)
	return err
}

func (m *mappedDisk) run(ctx context.Context) error {
	if err := m.do(ctx, "attach "+m.net.Host(0).Address()+mapNBD, "twice", "filesystem", "begin"); err != nil {
		return err
	}
	for _, step := range []struct {
		name string
		do   func(context.Context) error
	}{
		{"server killed", m.restart},
		{fmt.Sprintf("server cut off for %v", mapCut), m.cut},
		{"keeper and server killed", m.loseKeeper},
		{"volume enlarged", m.enlarge},
		{"server killed after that", m.restart},
		{"volume enlarged while the server is away", m.enlargeAway},
	} {
		if err := m.during(ctx, step.name, step.do); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	n, err := m.number(ctx, "written")
	if err != nil {
		return err
	}
	m.results = append([]string{fmt.Sprintf("ext4, trim, %d synced writes, no error, all read back", n)}, m.results...)
	if err := m.do(ctx, "finish", "partition"); err != nil {
		return err
	}
	return m.unmapAway(ctx)
}

// unmapAway unmaps the guest's disk while its server is away, which fails, and again when the
// server is back.
func (m *mappedDisk) unmapAway(ctx context.Context) error {
	m.stop()
	if err := m.do(ctx, "unmap_in_vain"); err != nil {
		return err
	}
	if err := m.serve(ctx); err != nil {
		return err
	}
	return m.do(ctx, "detach")
}

func (m *mappedDisk) do(ctx context.Context, commands ...string) error {
	for _, command := range commands {
		if _, err := m.guest.Do(ctx, command); err != nil {
			return fmt.Errorf("%s: %w", command, err)
		}
	}
	return nil
}

// during does something while the guest writes, and records the longest time of a write.
func (m *mappedDisk) during(ctx context.Context, what string, do func(context.Context) error) error {
	if err := m.more(ctx); err != nil {
		return err
	}
	before, err := m.number(ctx, "written")
	if err != nil {
		return err
	}
	if err := do(ctx); err != nil {
		return err
	}
	if err := m.more(ctx); err != nil {
		return err
	}
	longest, err := m.number(ctx, fmt.Sprintf("longest %d", before+1))
	m.results = append(m.results, fmt.Sprintf("%s: a write took %v", what, (time.Duration(longest)*time.Microsecond).Round(100*time.Millisecond)))
	return err
}

func (m *mappedDisk) restart(ctx context.Context) error {
	m.stop()
	return m.serve(ctx)
}

// stop kills the server.
func (m *mappedDisk) stop() { m.up.Kill() }

// enlarge resizes the volume, and checks that the guest's disk grows as well.
func (m *mappedDisk) enlarge(ctx context.Context) error {
	if err := m.resize(ctx, "2G"); err != nil {
		return err
	}
	return m.do(ctx, "grown 2147483648")
}

// enlargeAway kills the server just after the volume was resized. The disk learns its new size with
// the next connection.
func (m *mappedDisk) enlargeAway(ctx context.Context) error {
	if err := m.resize(ctx, "3G"); err != nil {
		return err
	}
	if err := m.restart(ctx); err != nil {
		return err
	}
	return m.do(ctx, "grown 3221225472")
}

func (m *mappedDisk) resize(ctx context.Context, size string) error {
	line := append(m.net.Host(0).Enter(), m.j.Binary, "resize", "v", "-s", size)
	if out, err := exec.CommandContext(ctx, line[0], line[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("resize: %w: %s", err, out)
	}
	return nil
}

func (m *mappedDisk) cut(ctx context.Context) error {
	if err := m.net.CutAddress(m.net.Host(0).Address()); err != nil {
		return err
	}
	if retry.Sleep(ctx, mapCut) != nil {
		return ctx.Err()
	}
	return m.net.Heal()
}

// loseKeeper kills the keeper process, then the server. The disk hangs until it is mapped again.
func (m *mappedDisk) loseKeeper(ctx context.Context) error {
	if err := m.do(ctx, "lose_keeper", "keeper_is_gone"); err != nil {
		return err
	}
	if err := m.restart(ctx); err != nil {
		return err
	}
	return m.do(ctx, "map")
}
