package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"pstorage/itest/harness/ceph"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/workload"
)

const (
	osdCount = 3
	// cephTimeout is how long Ceph may take until all of its placement groups are clean.
	cephTimeout = time.Minute
)

// cephCluster has a manager, and OSDs that keep their data in files (BlueStore).
type cephCluster struct{ *ceph.Cluster }

// startCeph starts a cluster, and waits until all placement groups are clean.
func startCeph(ctx context.Context, c config, osds int, settings ...string) (*cephCluster, error) {
	if err := workload.Need("ceph-mgr", "qemu-nbd"); err != nil {
		return nil, err
	}
	started, err := ceph.Start(ctx, filepath.Join(c.dir, "ceph"), ceph.Options{OSDs: osds, Manager: true, Settings: settings})
	if err != nil {
		return nil, err
	}
	s := &cephCluster{started}
	if err := s.awaitClean(ctx); err != nil {
		return nil, errors.Join(err, s.Stop())
	}
	return s, nil
}

func (s *cephCluster) awaitClean(ctx context.Context) error {
	return eventually.Within(ctx, cephTimeout, time.Second, func(context.Context) error {
		out, err := s.Output(ctx, "ceph", "pg", "dump", "pgs_brief", "-f", "json")
		if err != nil {
			return eventually.Abort(err)
		}
		all, clean := strings.Count(out, `"state"`), strings.Count(out, `"state":"active+clean"`)
		if all > ceph.PlacementGroups && clean == all { // the manager's own pool has one, too
			return nil
		}
		return fmt.Errorf("the placement groups are not clean: %s", out)
	})
}

// image creates an image and serves it over NBD. Only the OSDs cache its writes, and they write
// them to disk before they answer.
func (s *cephCluster) image(ctx context.Context, c config, name string, bytes int64, flags ...string) (*contender, error) {
	if err := s.Run(ctx, "rbd", append([]string{"create", name, "--size", fmt.Sprintf("%dB", bytes)}, flags...)...); err != nil {
		return nil, err
	}
	return c.peer("ceph rbd", false, func(port int, _ string) []string {
		return throughQemu([]string{"-b", "127.0.0.1", "-p", strconv.Itoa(port)}, "none", "rbd:rbd/"+name+":conf="+s.Config())
	}, "")
}

// addCodedPool creates a 4+2 pool for the data of images.
func (s *cephCluster) addCodedPool(ctx context.Context, name string) error {
	for _, line := range []string{
		"osd erasure-code-profile set %[1]s k=4 m=2 crush-failure-domain=osd",
		"osd pool create %[1]s " + strconv.Itoa(ceph.PlacementGroups) + " erasure %[1]s",
		"osd pool set %[1]s allow_ec_overwrites true",
		"osd pool application enable %[1]s rbd",
	} {
		if err := s.Run(ctx, "ceph", strings.Fields(fmt.Sprintf(line, name))...); err != nil {
			return err
		}
	}
	return s.awaitClean(ctx)
}
