package volumes

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"pstorage/internal/retry"
	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/mounts"
	"pstorage/itest/harness/workload"
)

const (
	limitedSize    = 64 << 20
	limitTolerance = .05
	// limitDelay is how long a changed limit may take to reach a volume that is in use.
	limitDelay = 3 * time.Second
	// maxHeldUp is how long an operation may take on a volume with minutes of queued requests.
	maxHeldUp = 5 * time.Second
	// costRounds is how often a volume is measured with and without a limit.
	costRounds = 9
)

// withVolumes runs a trial on a cluster with fully written volumes in the directory "limited".
func (j *runner) withVolumes(ctx context.Context, names []string, trial func(*cluster.Cluster) (string, error)) (said string, err error) {
	c, err := j.Measured(ctx, 3, "3:2")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	if _, err := c.Run(ctx, "mkdir", "limited", "--multi-attach", "on"); err != nil {
		return "", err
	}
	for _, name := range names {
		if _, err := c.Run(ctx, "create", name, "-s", strconv.Itoa(limitedSize)); err != nil {
			return "", err
		}
		if err := workload.FillVolume(ctx, c.NBD(name), limitedSize); err != nil {
			return "", err
		}
	}
	return trial(c)
}

// rate runs fio for some seconds, and returns its IOPS. The options override 4 KiB random reads and
// writes at a queue depth of 32.
func (j *runner) rate(ctx context.Context, seconds int, options ...string) (float64, error) {
	r, err := workload.Fio(ctx, j.Dir, append([]string{"--name=rate", "--rw=randrw", "--bs=4k", "--iodepth=32", "--time_based",
		"--size=" + strconv.Itoa(limitedSize), "--runtime=" + strconv.Itoa(seconds)}, options...)...)
	return r.ReadRate + r.WriteRate, err
}

func overNBD(uri string, options ...string) []string {
	return append([]string{"--ioengine=nbd", "--uri=" + uri}, options...)
}

// bridge serves a LUN over NBD until ctx ends, because distributions build fio without iSCSI.
func (j *runner) bridge(ctx context.Context, lun string) (uri string, err error) {
	socket := filepath.Join(j.Dir, "bridge")
	command := exec.CommandContext(ctx, "qemu-nbd", "--format=raw", "--persistent", "--socket="+socket, lun)
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := command.Start(); err != nil {
		return "", err
	}
	go func() { _ = command.Wait() }() // it ends by being killed
	uri = "nbd+unix:///?socket=" + socket
	for range 100 {
		if err = exec.CommandContext(ctx, "nbdinfo", "--size", uri).Run(); err == nil || retry.Sleep(ctx, 100*time.Millisecond) != nil {
			break
		}
	}
	return uri, err
}

func addFrontEnd(ctx context.Context, c *cluster.Cluster) (*cluster.FrontEnd, error) {
	f, err := c.AddFrontEnd(ctx, "second")
	if err != nil {
		return nil, err
	}
	return f, f.Start(ctx)
}

// limitCase is a measurement of the trial limits.
type limitCase struct {
	name       string
	attributes string // of the root directory; empty: as before
	fio        []string
	want       float64
}

// limits measures inherited limits over each protocol, and changes them while the volume is open.
func (j *runner) limits(ctx context.Context) (string, error) {
	return j.withVolumes(ctx, []string{"v"}, func(c *cluster.Cluster) (string, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		lun, err := j.bridge(ctx, c.ISCSI("v")) // keeps the volume open
		if err != nil {
			return "", err
		}
		second, err := addFrontEnd(ctx, c)
		if err != nil {
			return "", err
		}
		said, err := j.measureLimits(ctx, c, []limitCase{
			{"NBD", "max-iops=1000 multi-attach=on", overNBD(c.NBD("v")), 1000},
			{"NBD at QD1", "", overNBD(c.NBD("v"), "--iodepth=1", "--rw=randread"), 1000},
			{"iSCSI", "", overNBD(lun), 1000},
			{"forwarded", "", overNBD(second.NBD("v")), 1000},
			{"two hosts together", "", overNBD(c.NBD("v"), append([]string{"--name=second", "--rw=randread", "--bs=4k", "--iodepth=32",
				"--time_based", "--runtime=5", "--size=1M"}, overNBD(second.NBD("v"))...)...), 1000},
			{"a burst of 3,000 for 2 of 5 s", "burst-iops=3000 burst-seconds=2", overNBD(c.NBD("v"), "--startdelay=2"), 1800},
			{"128 KiB at 50 MiB/s", "max-iops=none max-bandwidth=50M", overNBD(c.NBD("v"), "--bs=128k", "--iodepth=8"), 400},
		})
		if err != nil {
			return "", err
		}
		delayed, err := c.Targets.Metric(ctx, "pstorage_volume_throttled_requests_total")
		if err == nil && delayed == 0 {
			err = errors.New("the metrics show no delayed request")
		}
		return said, err
	})
}

// limitsMount measures a limit on a file of a mount, and on a ploop disk that a front end serves.
func (j *runner) limitsMount(ctx context.Context) (string, error) {
	return j.withVolumes(ctx, []string{"v"}, func(c *cluster.Cluster) (said string, err error) {
		h, err := mounts.NewHost(ctx, c, "mount")
		if err != nil {
			return "", err
		}
		defer func() { err = errors.Join(err, h.Close()) }()
		create := `mkdir disk && "$0" ploop init -s 64m -t none disk/root.hds`
		if out, err := h.Command(ctx, ".", "PSTORAGE_ROOT="+c.Dir, "sh", "-c", create, j.Binary).CombinedOutput(); err != nil {
			return "", fmt.Errorf("cannot create a ploop disk: %w: %s", err, out)
		}
		disk := c.NBD("disk/DiskDescriptor.xml")
		if err := workload.FillVolume(ctx, disk, limitedSize); err != nil {
			return "", err
		}
		return j.measureLimits(ctx, c, []limitCase{
			{"mount", "max-iops=1000", []string{"--ioengine=libaio", "--direct=1", "--filename=" + h.File("v")}, 1000},
			{"ploop", "", overNBD(disk), 1000},
		})
	})
}

func (j *runner) measureLimits(ctx context.Context, c *cluster.Cluster, cases []limitCase) (string, error) {
	var all []string
	missed := false
	for _, one := range cases {
		if one.attributes != "" {
			if _, err := c.Run(ctx, append([]string{"set-attr", "/"}, strings.Fields(one.attributes)...)...); err != nil {
				return "", err
			}
			time.Sleep(limitDelay)
		}
		got, err := j.rate(ctx, 5, one.fio...)
		if err != nil {
			return "", fmt.Errorf("%s: %w", one.name, err)
		}
		missed = missed || math.Abs(got-one.want) > limitTolerance*one.want
		all = append(all, fmt.Sprintf("%s %.0f of %.0f", one.name, got, one.want))
	}
	said := "IOPS: " + strings.Join(all, ", ")
	if missed {
		return "", fmt.Errorf("off by more than %.0f %%: %s", 100*limitTolerance, said)
	}
	return said, nil
}

// limitsCost compares a volume without a limit with one whose limit is never reached.
func (j *runner) limitsCost(ctx context.Context) (string, error) {
	names := []string{"v", "limited/v"}
	return j.withVolumes(ctx, names, func(c *cluster.Cluster) (string, error) {
		if _, err := c.Run(ctx, "set-attr", "limited", "max-iops=100000000", "max-bandwidth=1T"); err != nil {
			return "", err
		}
		time.Sleep(limitDelay)
		var rates [2][]float64
		for turn := range 2 * costRounds {
			rate, err := j.rate(ctx, 1, overNBD(c.NBD(names[turn%2]), "--rw=randread")...)
			if err != nil {
				return "", err
			}
			rates[turn%2] = append(rates[turn%2], rate)
		}
		free, limited := slices.Sorted(slices.Values(rates[0])), slices.Sorted(slices.Values(rates[1]))
		said := fmt.Sprintf("median read IOPS: %.0f without a limit (%.0f to %.0f), %.0f below a limit (%.0f to %.0f)",
			free[costRounds/2], free[0], free[costRounds-1], limited[costRounds/2], limited[0], limited[costRounds-1])
		if free[costRounds-1] < limited[0] || limited[costRounds-1] < free[0] {
			return "", trial.TooSlow{Err: fmt.Errorf("the ranges do not overlap: %s", said)}
		}
		return said, nil
	})
}

// limitsBacklog times administrative operations while two hosts have minutes of queued requests.
func (j *runner) limitsBacklog(ctx context.Context) (string, error) {
	const volume = "limited/v"
	return j.withVolumes(ctx, []string{volume}, func(c *cluster.Cluster) (string, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		if _, err := c.Run(ctx, "set-attr", volume, "max-iops=1"); err != nil {
			return "", err
		}
		hosts, err := j.backlogs(ctx, c, volume, "holder", "stopped", "detached", "successor")
		if err != nil {
			return "", err
		}
		command := func(line string) func() error {
			return func() error { _, err := c.Run(ctx, strings.Fields(line)...); return err }
		}
		stop := func(f *cluster.FrontEnd) func() error {
			return func() error { _, err := f.Stop(); return err }
		}
		return timeSteps(maxHeldUp, []timedStep{
			{"snapshot", command("snapshot create " + volume)},
			{"clone", command("clone " + volume + " copy")},
			{"shutdown of a forwarding front end", stop(hosts[1])},
			{"forced detach", command("detach --force --host detached " + volume)},
			{"shutdown of the holder", stop(hosts[0])},
			{"snapshot at its successor", command("snapshot create " + volume)},
		})
	})
}

// backlogs attaches a volume to new hosts, and keeps 128 writes in flight at each until ctx ends.
func (j *runner) backlogs(ctx context.Context, c *cluster.Cluster, volume string, names ...string) (hosts []*cluster.FrontEnd, _ error) {
	if _, err := c.Targets.Stop(); err != nil { // frees the lease
		return nil, err
	}
	for _, name := range names {
		f, err := c.AddFrontEnd(ctx, name)
		if err == nil {
			err = f.Start(ctx)
		}
		if err == nil {
			_, err = f.Run(ctx, "attach", volume)
		}
		if err != nil {
			return nil, err
		}
		go func() {
			_, _ = j.rate(ctx, 600, overNBD(f.NBD(volume), "--thread", "--rw=randwrite", "--iodepth=128")...)
		}() // fails when its host stops
		time.Sleep(2 * time.Second)
		hosts = append(hosts, f)
	}
	return hosts, nil
}

// timedStep is an operation whose duration is reported.
type timedStep struct {
	name string
	do   func() error
}

// timeSteps runs the steps in order. Each must take at most the limit.
func timeSteps(limit time.Duration, steps []timedStep) (string, error) {
	var all []string
	slow := false
	for _, step := range steps {
		began := time.Now()
		if err := step.do(); err != nil {
			return "", fmt.Errorf("%s: %w", step.name, err)
		}
		took := time.Since(began)
		slow = slow || took > limit
		all = append(all, fmt.Sprintf("%s %v", step.name, took.Round(time.Millisecond)))
	}
	said := strings.Join(all, ", ")
	if slow {
		return "", trial.TooSlow{Err: fmt.Errorf("over %v: %s", limit, said)}
	}
	return said, nil
}
