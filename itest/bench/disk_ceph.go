package main

import (
	"context"
	"fmt"

	"pstorage/itest/harness/workload"
)

// startCeph makes the site a Ceph cluster with three replicas and no background work.
func (s *site) startCeph(ctx context.Context, c config) (err error) {
	// An automatic cache would grow too slowly for warm reads.
	s.ceph, err = startCeph(ctx, c, osdCount, "bluestore cache autotune = false", fmt.Sprint("bluestore cache size = ", 2<<30+c.size),
		"bluestore cache meta ratio = 0.2", "bluestore cache kv ratio = 0.1", "bluestore default buffered read = false",
		"osd pool default pg autoscale mode = off")
	if err != nil {
		return err
	}
	s.images, s.cleanups = map[string]*contender{}, append(s.cleanups, s.ceph.Stop)
	for _, flag := range []string{"noscrub", "nodeep-scrub"} {
		if err := s.ceph.Run(ctx, "ceph", "osd", "set", flag); err != nil {
			return err
		}
	}
	return s.provide(ctx, c, mainVolume)
}

// createImage creates and fills an image. Like a guest, it gets its own process with QEMU's RBD
// driver and no client cache. NBD only fills the image and the OSDs' caches.
func (s *site) createImage(ctx context.Context, c config, name string, bytes int64) error {
	if err := s.ceph.Run(ctx, "rbd", "create", name, "--size", fmt.Sprintf("%dB", bytes)); err != nil {
		return err
	}
	s.sockets[name] = c.socket("vhost-" + name)
	client, err := c.peer("rbd-"+name, true, func(_ int, socket string) []string {
		return []string{"qemu-storage-daemon",
			"--blockdev", "rbd,node-name=v,cache.direct=on,pool=rbd,image=" + name + ",conf=" + s.ceph.Config(),
			"--export", "vhost-user-blk,id=vhost,node-name=v,writable=on,addr.type=unix,addr.path=" + s.sockets[name],
			"--nbd-server", "addr.type=unix,addr.path=" + socket, "--export", "nbd,id=nbd,node-name=v,writable=on"}
	}, "")
	if err != nil {
		return err
	}
	s.images[name], s.cleanups = client, append(s.cleanups, client.stop)
	return workload.FillVolume(ctx, client.uri, bytes)
}

// prepareCephCache is prepareCache for the OSDs, which bypass the page cache.
func (s *site) prepareCephCache(ctx context.Context, j job) error {
	if j.warm != s.cephCaches {
		if err := s.setCephCache(ctx, j.warm); err != nil {
			return err
		}
	}
	if !j.warm {
		return nil
	}
	_, err := workload.Fio(ctx, s.dir, append(s.images[j.volume.name()].fioEngine(), "--name=load", "--rw=read", "--bs=1m", "--iodepth=4")...)
	return err
}

// setCephCache empties the OSDs' caches, and sets whether reads add data to them. Emptying them
// before each cold run would also drop the metadata, which pstorage keeps.
func (s *site) setCephCache(ctx context.Context, on bool) error {
	s.cephCaches = on
	if err := s.ceph.Run(ctx, "ceph", "tell", "osd.*", "config", "set", "bluestore_default_buffered_read", fmt.Sprint(on)); err != nil {
		return err
	}
	return s.ceph.Run(ctx, "ceph", "tell", "osd.*", "cache", "drop")
}
