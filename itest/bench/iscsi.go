package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/ports"
	"pstorage/itest/harness/workload"
)

const (
	// loadSource is the load generator, which uses libiscsi.
	loadSource = "itest/bench/libiscsi/iscsi-load.c"
	// nothingSource is a target that only answers.
	nothingSource = "itest/bench/libiscsi/iscsi-nothing.c"
)

// tgtThere is the result of tgt, 4k rand read QD32, on the machine where these floors were set.
const tgtThere = 36_000

// iscsiFloors are the least results for one replica on this machine. times refers to tgt.
var iscsiFloors = map[string]floor{
	"4k rand read QD32":   {perSecond: 100_000, times: 3},
	"4k rand write QD32":  {perSecond: 100_000, times: 3},
	"4k rand read QD1":    {times: 1},
	"4k rand write QD1":   {times: 1},
	"128k seq read QD16":  {times: 1.3},
	"128k seq write QD16": {times: 1.3},
}

// iscsiSuite measures one replica and Debian's tgt on a file, both in the page cache. It also
// measures how a slow volume scales with depth.
func iscsiSuite(ctx context.Context, c config) error {
	if err := workload.Need("cc", "tgtd", "tgtadm"); err != nil {
		fmt.Fprintln(os.Stderr, "left out:", err)
		return nil
	}
	generator, err := compile(ctx, c, loadSource, "-liscsi")
	if err != nil {
		fmt.Fprintln(os.Stderr, "left out (libiscsi-dev?):", err)
		return nil
	}
	contenders, stop, err := startAll(c,
		func() (*contender, error) { return oneReplica(ctx, c, (*cluster.Up).ISCSI) },
		func() (*contender, error) { return tgt(ctx, c) },
		func() (*contender, error) { return nothing(ctx, c) },
	)
	if err != nil {
		return err
	}
	medians, err := measure(c, benchmarks, contenders, iscsiFloors, func(who *contender, w benchmark) (sample, error) {
		return throughISCSI(ctx, c, generator, who, w.pattern)
	})
	if err != nil {
		return errors.Join(err, stop())
	}
	return errors.Join(table("iSCSI, one replica on this machine (tgt: a file; nothing: answers at once, so what the "+
		"initiator can do), page cache, one session", benchmarks, contenders, medians, iscsiFloors, tgtThere), stop(),
		scaling(ctx, c, generator))
}

// compile compiles one of the benchmark's own C programs, once.
func compile(ctx context.Context, c config, source string, libraries ...string) (program string, err error) {
	program = filepath.Join(c.dir, strings.TrimSuffix(filepath.Base(source), ".c"))
	if _, err := os.Stat(program); err == nil {
		return program, nil
	}
	if out, err := exec.CommandContext(ctx, "cc", append([]string{"-O2", "-o", program, source}, libraries...)...).CombinedOutput(); err != nil {
		return "", fmt.Errorf("%s does not compile: %w\n%s", source, err, out)
	}
	return program, nil
}

// nothing starts a target that only answers.
func nothing(ctx context.Context, c config) (*contender, error) {
	program, err := compile(ctx, c, nothingSource)
	if err != nil {
		return nil, err
	}
	who, err := c.start(ctx, "nothing", "iscsi://", program)
	if err == nil {
		who.blank = true
	}
	return who, err
}

const tgtName = "iqn.2026-01.local.bench:tgt"

// tgt starts tgt on a file. It does not end on SIGTERM.
func tgt(ctx context.Context, c config) (*contender, error) {
	port, err := ports.Free()
	if err != nil {
		return nil, err
	}
	file, err := c.raw("tgt")
	if err != nil {
		return nil, err
	}
	control := strconv.Itoa(port) // distinguishes its socket from those of other tgtds
	process := exec.Command("tgtd", "-f", "-C", control, "--iscsi", "portal="+ports.Local(port))
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := process.Start(); err != nil {
		return nil, err
	}
	who := &contender{name: "tgt", uri: fmt.Sprintf("iscsi://%s/%s/1", ports.Local(port), tgtName), parts: []part{{"tgtd", process.Process.Pid}}}
	who.stop = func() error {
		_ = process.Process.Kill()
		_ = process.Wait()
		return os.Remove(file)
	}
	for _, step := range []string{
		"--op new --mode target --tid 1 -T " + tgtName,
		"--op new --mode logicalunit --tid 1 --lun 1 --bstype rdwr -b " + file,
		"--op bind --mode target --tid 1 -I ALL",
	} {
		if err := tgtadm(ctx, control, step); err != nil {
			return nil, errors.Join(err, who.stop())
		}
	}
	return who, nil
}

// tgtadm runs a command as soon as the daemon listens.
func tgtadm(ctx context.Context, control, step string) error {
	return eventually.Within(ctx, 10*time.Second, eventually.Adaptive, func(ctx context.Context) error {
		out, err := exec.CommandContext(ctx, "tgtadm", append([]string{"-C", control, "--lld", "iscsi"}, strings.Fields(step)...)...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("tgtadm %s: %w: %s", step, err, out)
		}
		return nil
	})
}

// fillISCSI writes the whole LUN once.
func (c *contender) fillISCSI() error {
	u, err := url.Parse(c.uri)
	if err != nil {
		return err
	}
	target, number, _ := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	lun, err := strconv.Atoi(number)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	s, err := iscsi.Login(ctx, u.Host, iscsi.Options{Initiator: "iqn.2026-01.local.bench:fill", Target: target})
	if err != nil {
		return err
	}
	const step, sector = 1 << 20, 512
	data := make([]byte, step)
	for i := range data {
		data[i] = byte(i * 131)
	}
	for at := uint64(0); at < volumeSize; at += step {
		if _, err := s.Do(lun, iscsi.Write16(at/sector, step/sector), data, 0); err != nil {
			return errors.Join(fmt.Errorf("fill %s: %w", c.name, err), s.Close())
		}
	}
	return s.Logout()
}

// throughISCSI runs the load generator.
func throughISCSI(ctx context.Context, c config, generator string, who *contender, p nbd.Pattern, options ...string) (s sample, err error) {
	pattern := []byte("rr")
	if p.Sequential {
		pattern[0] = 's'
	}
	if p.Write {
		pattern[1] = 'w'
	}
	before, err := who.usage()
	if err != nil {
		return s, err
	}
	args := []string{who.uri, string(pattern), strconv.Itoa(p.Size), strconv.Itoa(p.Depth), fmt.Sprint(c.time.Seconds())}
	out, err := exec.CommandContext(ctx, generator, append(args, options...)...).CombinedOutput()
	if err != nil {
		return s, fmt.Errorf("iscsi-load: %w: %s", err, out)
	}
	after, err := who.usage()
	if err != nil {
		return s, err
	}
	if s, err = parseLoad(string(out)); err != nil {
		return s, err
	}
	s.cpu = (after.CPU - before.CPU).Seconds() * 1e5 / max(1, s.perSecond*c.time.Seconds())
	s.rss = after.RSS
	return s, nil
}

// parseLoad reads the generator's line: iops=N MiBps=N p50=N p99=N p999=N initiator_cores=N.
func parseLoad(line string) (s sample, err error) {
	for word := range strings.FieldsSeq(line) {
		name, text, _ := strings.Cut(word, "=")
		to := map[string]*float64{"iops": &s.perSecond, "p50": &s.p50, "p99": &s.p99, "initiator_cores": &s.client}[name]
		if to == nil {
			continue
		}
		if *to, err = strconv.ParseFloat(text, 64); err != nil {
			return s, fmt.Errorf("%q: %w", line, err)
		}
	}
	if s.perSecond == 0 {
		err = fmt.Errorf("iscsi-load said %q", line)
	}
	return s, err
}

// slowness is the latency of the volume in scaling.
const slowness = time.Millisecond

// scaling shows whether commands wait for each other on a slow volume.
func scaling(ctx context.Context, c config, generator string) error {
	who, err := inMemory(ctx, c, "slow", "iscsi://", "--iscsi", "127.0.0.1:0", "--latency", slowness.String())
	if err != nil {
		return err
	}
	fmt.Printf("\niSCSI, a volume that takes %v for each request, 4k rand read\n\n", slowness)
	first := 0.0
	for _, depth := range []int{1, 4, 16, 64, 128} {
		s, err := throughISCSI(ctx, c, generator, who, nbd.Pattern{Size: 4096, Depth: depth})
		if err != nil {
			return errors.Join(err, who.stop())
		}
		if depth == 1 {
			first = s.perSecond
		}
		fmt.Printf("  QD%-4d %8.0f/s  %6.1fx of QD1  p50 %5.0f us\n", depth, s.perSecond, s.perSecond/first, s.p50)
	}
	return who.stop()
}
