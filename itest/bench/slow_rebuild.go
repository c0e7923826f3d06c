package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/itest/harness/workload"
)

// rebuiltSize lasts for more than a minute of a throttled rebuild.
const rebuiltSize = 2 << 30

// slowRebuildSuite measures a guest while two rotating disks copy another volume to each other. As
// after the loss of a disk, each is both a source and a target, and the guest cannot avoid them.
func slowRebuildSuite(ctx context.Context, c config) (err error) {
	c = c.shortened()
	for _, r := range c.selectRows(ctx, []row{{name: "4k read QD32 cold", job: coldRead}, {name: "4k write QD1 fsync=1", job: fsync1}}) {
		s := &rebuildSite{site: &site{name: "pstorage", binary: c.binary}, config: c, guest: r.job.over(nbdFrontEnd)}
		if err = s.prepare(ctx); err == nil {
			err = s.compare(ctx)
		}
		if err = errors.Join(err, s.setSlow(false), s.close()); err != nil {
			return err
		}
	}
	return nil
}

type rebuildSite struct {
	*site
	config config
	guest  job
	files  []string // of the guest's volume
}

func (s *rebuildSite) prepare(ctx context.Context) (err error) {
	if err := s.start(ctx, s.config, layout{servers: 2, slowDisks: 2}, false); err != nil {
		return err
	}
	for _, args := range [][]string{
		{"set-config", "mds.wd.verify_chunks=0"},
		{"set-attr", "/", "replicas=1"},
		{"rm", mainVolume.name(), "--force"},
		{"create", mainVolume.name(), "-s", fmt.Sprint(s.config.size), "--chunk-size", "4M"}, // spreads evenly
		{"create", "rebuilt", "-s", fmt.Sprint(rebuiltSize)},
	} {
		if _, err := s.cluster.Run(ctx, args...); err != nil {
			return err
		}
	}
	if err := workload.FillVolume(ctx, s.uri(mainVolume), s.config.size); err != nil {
		return err
	}
	if s.files, err = s.chunkFiles(); err != nil {
		return err
	}
	return errors.Join(workload.FillVolume(ctx, s.cluster.NBD("rebuilt"), rebuiltSize), s.prepareCache(ctx, coldRead), s.setSlow(true))
}

// compare prints the guest's rate in each round of the rebuild, relative to its rate before.
func (s *rebuildSite) compare(ctx context.Context) error {
	alone, start, err := s.round(ctx)
	if err == nil {
		_, err = s.cluster.Run(ctx, "set-attr", "rebuilt", "replicas=2")
	}
	if err != nil {
		return err
	}
	fmt.Printf("\n%v on two rotating disks: %.0f IOPS; during a rebuild (floor 0.7):\n", s.guest, alone)
	ctx, cancel := context.WithTimeout(ctx, conversionTimeout)
	defer cancel()
	for before, left := start, s.config.rounds; left > 0 && before-start < rebuiltSize; left-- {
		began := time.Now()
		iops, used, err := s.round(ctx)
		if err != nil {
			return err
		}
		fmt.Printf("  %.2f at %3.0f MB/s, up to %4d MiB\n", iops/alone, float64(used-before)/1e6/time.Since(began).Seconds(), (used-start)>>20)
		before = used
	}
	return nil
}

// round runs the guest once, and returns its rate and the bytes in use on the disks afterward.
func (s *rebuildSite) round(ctx context.Context) (iops float64, used int64, err error) {
	for _, file := range s.files {
		if !s.guest.reads() {
			break
		}
		if err := ignoreGone(evict(file)); err != nil {
			return 0, 0, err
		}
	}
	o, err := s.run(ctx, s.config, s.guest, s.config.time)
	for _, disk := range s.disks {
		var fs unix.Statfs_t
		err = errors.Join(err, unix.Statfs(disk.Dir, &fs))
		used += int64(fs.Blocks-fs.Bfree) * fs.Bsize
	}
	return o.iops, used, err
}
