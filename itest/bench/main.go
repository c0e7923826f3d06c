package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"pstorage/admin/size"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/slowdisk"
)

// config has the flags of the command line.
type config struct {
	binary string
	time   time.Duration
	rounds int
	only   *regexp.Regexp
	suites string
	dir    string
	image  string // for the suite packs

	// These apply to the suites disk, slowdisk, slowdisk1 and delay.
	baseline string
	settings []string // cluster parameters, as NAME=VALUE
	password bool
	remote   bool
	ceph     bool
	rawFile  bool
	size     int64
	long     time.Duration
	given    map[string]bool // the flags on the command line
}

func main() {
	if slowdisk.IsServer() {
		os.Exit(slowdisk.Serve())
	}
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run() (err error) {
	var c config
	only := flag.String("only", "", "benchmarks whose name this `REGEX` matches")
	flag.StringVar(&c.binary, "binary", "bin/pstorage", "the program to measure")
	flag.DurationVar(&c.time, "time", 3*time.Second, "length of each measurement")
	flag.IntVar(&c.rounds, "rounds", 3, "measurements of each benchmark")
	flag.StringVar(&c.suites, "suite", "front,fio,copy,cluster,iscsi,protection,disk",
		"what to measure; also: nvme, ceph, packs, cephpacks, mount, slowdisk, slowdisk1, slowrebuild, delay")
	flag.StringVar(&c.baseline, "baseline", "", "`PATH` of a second binary to compare with in the suites disk, slowdisk, slowdisk1 and delay")
	flag.DurationVar(&c.long, "long", 45*time.Second, "length of the long runs of writes in those suites")
	flag.Func("set", "set a cluster parameter in those suites, as `NAME=VALUE` (repeatable)", func(setting string) error {
		c.settings = append(c.settings, setting)
		return nil
	})
	flag.BoolVar(&c.password, "password", false, "authenticate and encrypt connections in those suites, as a cluster password does")
	flag.BoolVar(&c.remote, "remote", false, "with -password, use TCP and encryption as between hosts, instead of Unix sockets")
	flag.BoolVar(&c.rawFile, "raw", true, "also measure a raw file in the suite disk")
	flag.BoolVar(&c.ceph, "ceph", false, "also measure Ceph RBD in the suite disk")
	flag.StringVar(&c.image, "image", "", "`FILE` with a raw system disk, which the suite packs compresses")
	volume := flag.String("size", "2G", "size of the volume in those suites, and in packs and cephpacks")
	flag.Parse()
	c.given = map[string]bool{}
	flag.Visit(func(f *flag.Flag) { c.given[f.Name] = true })
	bytes, err := size.Parse(*volume)
	if err != nil {
		return err
	}
	c.size = int64(bytes)
	if c.only, err = regexp.Compile(*only); err != nil {
		return err
	}
	if c.binary, err = filepath.Abs(c.binary); err != nil { // nsenter changes the working folder
		return err
	}
	if c.dir, err = os.MkdirTemp("", "pstorage-bench-"); err != nil {
		return err
	}
	defer os.RemoveAll(c.dir)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	var errs []error
	for suite := range strings.SplitSeq(c.suites, ",") {
		f := map[string]func(context.Context, config) error{"front": front, "fio": throughFio, "copy": throughCopy,
			"cluster": clusterSuite, "iscsi": iscsiSuite, "nvme": nvmeSuite, "protection": protection, "ceph": againstCeph, "mount": mountSuite,
			"disk": diskSuite, "slowdisk": slowDiskSuite, "slowdisk1": oneSlowDiskSuite, "delay": delaySuite,
			"slowrebuild": slowRebuildSuite, "packs": packsSuite, "cephpacks": cephPacksSuite}[suite]
		if f == nil {
			return fmt.Errorf("there is no suite %q", suite)
		}
		if err := f(ctx, c); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", suite, err))
		}
	}
	return errors.Join(errs...)
}

// benchmark is a pattern of requests, with the least result that is expected of pstorage in each
// suite; 0: none.
type benchmark struct {
	name    string
	pattern nbd.Pattern
}

var benchmarks = []benchmark{
	{"4k rand read QD32", nbd.Pattern{Size: 4096, Depth: 32}},
	{"4k rand write QD32", nbd.Pattern{Size: 4096, Depth: 32, Write: true}},
	{"4k seq write QD32", nbd.Pattern{Size: 4096, Depth: 32, Sequential: true, Write: true}},
	{"4k rand read QD1", nbd.Pattern{Size: 4096, Depth: 1}},
	{"4k rand write QD1", nbd.Pattern{Size: 4096, Depth: 1, Write: true}},
	{"128k seq read QD16", nbd.Pattern{Size: 128 << 10, Depth: 16, Sequential: true}},
	{"128k seq write QD16", nbd.Pattern{Size: 128 << 10, Depth: 16, Sequential: true, Write: true}},
}

// floor is the least result that a suite expects of pstorage in a benchmark.
type floor struct {
	perSecond float64 // requests
	micros    int     // median
	mbPerSec  float64 // 10^6 bytes
	times     float64 // requests per second, as a multiple of the second contender's
	third     float64 // the same for the third contender
}

func (w benchmark) sequential() bool { return w.pattern.Sequential }
