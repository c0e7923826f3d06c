package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"pstorage/admin/size"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/workload"
)

// copySize is the size of nbdcopy's requests.
const copySize = 256 << 10

// copies are the benchmarks with nbdcopy. Their depth is the number of connections.
var copies = []benchmark{
	{"nbdcopy from, 1 conn", nbd.Pattern{Size: copySize, Depth: 1, Sequential: true}},
	{"nbdcopy from, 4 conn", nbd.Pattern{Size: copySize, Depth: 4, Sequential: true}},
	{"nbdcopy to, 1 conn", nbd.Pattern{Size: copySize, Depth: 1, Sequential: true, Write: true}},
	{"nbdcopy to, 4 conn", nbd.Pattern{Size: copySize, Depth: 4, Sequential: true, Write: true}},
}

// throughCopy copies the whole volume, to and from memory.
func throughCopy(ctx context.Context, c config) error {
	if err := workload.Need("nbdcopy"); err != nil {
		fmt.Fprintln(os.Stderr, "left out:", err)
		return nil
	}
	contenders, stop, err := nbdContenders(ctx, c, false)
	if err != nil {
		return err
	}
	source := filepath.Join("/dev/shm", filepath.Base(c.dir)+".copy")
	defer os.Remove(source)
	if out, err := exec.CommandContext(ctx, "nbdcopy", contenders[0].uri, source).CombinedOutput(); err != nil {
		return errors.Join(fmt.Errorf("nbdcopy: %w: %s", err, out), stop())
	}
	floors := map[string]floor{}
	for _, w := range copies {
		floors[w.name] = floor{times: 1}
	}
	medians, err := measure(c, copies, contenders, floors, func(who *contender, w benchmark) (sample, error) { return copyVolume(ctx, who, w, source) })
	if err != nil {
		return errors.Join(err, stop())
	}
	return errors.Join(table("nbdcopy of "+size.Format(volumeSize)+", "+beside+", TCP", copies, contenders, medians, floors, 0), stop())
}

func copyVolume(ctx context.Context, who *contender, w benchmark, source string) (s sample, err error) {
	args := []string{fmt.Sprintf("--connections=%d", w.pattern.Depth), fmt.Sprintf("--request-size=%d", copySize), who.uri, "null:"}
	if w.pattern.Write {
		args = append(args[:2], "--sparse=0", source, who.uri)
	}
	before, err := who.usage()
	if err != nil {
		return s, err
	}
	client := exec.CommandContext(ctx, "nbdcopy", args...)
	began := time.Now()
	if out, err := client.CombinedOutput(); err != nil {
		return s, fmt.Errorf("nbdcopy: %w: %s", err, out)
	}
	took := time.Since(began).Seconds()
	after, err := who.usage()
	requests := float64(volumeSize / copySize)
	return sample{
		perSecond: requests / took, cpu: (after.CPU - before.CPU).Seconds() * 1e5 / requests,
		client: (client.ProcessState.UserTime() + client.ProcessState.SystemTime()).Seconds() / took, rss: after.RSS,
	}, err
}
