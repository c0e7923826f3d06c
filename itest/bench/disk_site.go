package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/hosts"
	"pstorage/itest/harness/relay"
	"pstorage/itest/harness/slowdisk"
)

const (
	baselineName = "baseline"
	plainName    = "plain"
	cephName     = "ceph"
	rawName      = "raw"
	// remoteFrontEnd is the name of the front end behind the relay.
	remoteFrontEnd = "targetd-remote"
	// settleTimeout is how long a cluster may take to rebuild replicas or to delete a volume.
	settleTimeout = 3 * time.Minute
)

// layout is the hardware that a suite imitates.
type layout struct {
	raw       bool // The suite also measures a raw file.
	ceph      bool // It also measures Ceph RBD.
	servers   int  // 0: three
	slowDisks int  // how many of the chunk servers have a rotating disk
	relayed   bool // The front end reaches the other daemons through a relay.
}

// site is a cluster of one binary on its own hardware, a Ceph cluster, or the raw file.
type site struct {
	name, binary string
	rows         []row // that it measures
	dir          string
	cluster      *cluster.Cluster // nil for Ceph and the raw file
	disks        []*slowdisk.Disk
	switching    sync.Mutex // serializes setSlow
	relay        relay.Relay
	cleanups     []func() error

	lightFiles     []string // the chunk files of the light reader's volume
	hasSnapshot    bool
	volumes        map[volume]bool   // the permanent volumes that exist
	temporary      []string          // the names of the volumes of single runs
	created        int               // the number of such volumes, including deleted ones
	sockets        map[string]string // for vhost-user-blk, by volume name
	permanentFiles int               // the number of chunk files without those volumes
	pinned         []func() error    // Each function unpins a file.
	pinnedLight    bool              // Only the light reader's files are pinned.

	ceph       *cephCluster
	images     map[string]*contender // its clients, by image name
	cephCaches bool                  // Its OSDs cache what they read.

	fill     outcome
	outcomes map[job][]outcome
}

// start creates the site and fills its volumes. The caller must close it even after an error.
func (s *site) start(ctx context.Context, c config, l layout, light bool) (err error) {
	s.outcomes, s.volumes, s.sockets = map[job][]outcome{}, map[volume]bool{}, map[string]string{}
	if s.dir, err = os.MkdirTemp(c.dir, s.name); err != nil {
		return err
	}
	s.cleanups = append(s.cleanups, func() error { return os.RemoveAll(s.dir) })
	switch s.name {
	case cephName:
		return s.startCeph(ctx, c)
	case rawName:
		return s.fillRaw(ctx, c)
	}
	if err := s.startCluster(ctx, c, l); err != nil {
		return err
	}
	for _, setting := range c.settings {
		if _, err := s.cluster.Run(ctx, "set-config", setting); err != nil {
			return err
		}
	}
	if light {
		if _, err := s.createFilled(ctx, c, lightVolume); err != nil {
			return err
		}
		if s.lightFiles, err = s.chunkFiles(); err != nil {
			return err
		}
	}
	if s.fill, err = s.createFilled(ctx, c, mainVolume); err == nil {
		fmt.Fprintf(os.Stderr, "fill     %-9s %.0f MiB/s, flush %.2f s\n", s.name, s.fill.iops, s.fill.flush.Seconds())
	}
	return err
}

func (s *site) startCluster(ctx context.Context, c config, l layout) (err error) {
	options := cluster.Options{Servers: l.servers, Metrics: true, Closed: c.password && s.name != plainName}
	for range l.slowDisks {
		disk, err := slowdisk.New()
		if err != nil {
			return err
		}
		s.disks, s.cleanups = append(s.disks, disk), append(s.cleanups, disk.Close)
		options.CSDirs = append(options.CSDirs, filepath.Join(disk.Dir, "cs"))
	}
	var remote *hosts.Host
	if l.relayed {
		network, err := hosts.New(1)
		if err != nil {
			return err
		}
		s.cleanups = append(s.cleanups, func() error { network.Close(); return nil })
		remote = network.Host(0)
		options.Place = func(name string) cluster.Place {
			if name == remoteFrontEnd {
				return cluster.Local(remote.Enter()...)
			}
			return cluster.Local()
		}
	}
	if s.cluster, err = cluster.New(ctx, s.binary, s.dir, options); err != nil {
		return err
	}
	if l.relayed {
		err = s.moveFrontEnd(ctx, remote)
	} else if c.remote {
		err = s.cluster.ForceTCP(ctx)
	}
	s.cleanups = append(s.cleanups, s.cluster.Stop)
	return err
}

// moveFrontEnd restarts the front end in a network namespace of its own. There, the relay listens
// at the loopback addresses that the other daemons have outside.
func (s *site) moveFrontEnd(ctx context.Context, remote *hosts.Host) error {
	addresses, err := s.cluster.MetaAddresses()
	if err != nil {
		return err
	}
	state, err := s.cluster.State(ctx)
	if err != nil {
		return err
	}
	for _, cs := range state.CS {
		addresses = append(addresses, cs.Address)
	}
	relaying, stop := context.WithCancel(context.Background()) // The front end needs the relay until it has stopped.
	var listeners sync.WaitGroup
	s.cleanups = append(s.cleanups, func() error { stop(); listeners.Wait(); return nil })
	for _, address := range addresses {
		var listener net.Listener
		if err := remote.Do(func() (err error) { listener, err = net.Listen("tcp", address); return err }); err != nil {
			return err
		}
		listeners.Go(func() { s.relay.Serve(relaying, listener, address) })
	}
	if _, err := s.cluster.Targets.Stop(); err != nil {
		return err
	}
	moved, err := s.cluster.Daemon(ctx, remoteFrontEnd, "targetd", "--nbd", "unix:"+filepath.Join(s.dir, "nbd"), "--iscsi", "127.0.0.1:0")
	if err == nil {
		s.cluster.Targets = moved
	}
	return err
}

// pids returns the processes that serve the site's volumes.
func (s *site) pids() (pids []int) {
	switch {
	case s.cluster != nil:
		for _, p := range s.cluster.Processes() {
			pids = append(pids, p.PID())
		}
	case s.ceph != nil:
		pids = s.ceph.PIDs()
		for _, client := range s.images {
			pids = append(pids, client.parts[0].pid)
		}
	}
	return pids
}

func (s *site) setSlow(slow bool) (err error) {
	s.switching.Lock()
	defer s.switching.Unlock()
	for _, disk := range s.disks {
		err = errors.Join(err, disk.SetSlow(slow))
	}
	return err
}

func (s *site) close() error {
	err := s.unpin()
	for _, cleanup := range slices.Backward(s.cleanups) {
		err = errors.Join(err, cleanup())
	}
	return err
}
