package main

import (
	"context"
	cryptorand "crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/itest/harness/cluster"
	"pstorage/target/vhost/exports"
	"pstorage/target/vhost/vhosttest"
)

// runVhost runs a job over vhost-user-blk, with one queue for each volume.
func (s *site) runVhost(ctx context.Context, c config, j job, duration time.Duration) (w work, err error) {
	var queues []*vhosttest.Queue
	var patterns []*pattern
	for _, name := range s.volumeNames(j.volume) {
		var guest *vhosttest.Guest
		if guest, err = vhosttest.New(vhosttest.Options{SlotBytes: j.block}); err != nil {
			return w, err
		}
		defer func() { err = errors.Join(err, guest.Close()) }()
		if err := s.connect(ctx, guest, name); err != nil {
			return w, err
		}
		for slot := range j.depth {
			_, _ = cryptorand.Read(guest.Queues[0].Data(slot)) // It never fails.
		}
		queues, patterns = append(queues, guest.Queues[0]), append(patterns, newPattern(j, j.volume.size(c)))
	}
	// Threads that look for work would take processor time from the servers.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(max(1, runtime.NumCPU()/4)))
	return s.counted(func() (work, error) {
		var guests errgroup.Group
		began := time.Now()
		for i, queue := range queues {
			guests.Go(func() error { return drive(queue, patterns[i], began.Add(duration)) })
		}
		err := guests.Wait()
		elapsed, w := time.Since(began), workOf(patterns)
		w.runtime = elapsed
		return w, err
	})
}

// connect connects a guest to a volume, and waits until the volume is open.
func (s *site) connect(ctx context.Context, guest *vhosttest.Guest, name string) error {
	if s.sockets[name] == "" {
		if _, err := s.cluster.Run(ctx, "vhost", "export", name); err != nil {
			return err
		}
		s.sockets[name] = filepath.Join(exports.Dir(s.cluster.Dir, cluster.Name), name+".sock")
	}
	if err := guest.Connect(s.sockets[name]); err != nil {
		return err
	}
	return flushQueue(guest.Queues[0])
}

// drive sends a pattern's requests until the deadline, and then flushes its writes.
func drive(queue *vhosttest.Queue, p *pattern, deadline time.Time) error {
	err := queue.Run(p.job.depth, func(slot int) (vhosttest.Request, bool) {
		r, more := p.next(slot, deadline)
		// Each write changes its blocks and their checksums.
		for at := int64(0); r.Type == vhosttest.Write && at < r.Length; at += vhosttest.PageSize {
			binary.NativeEndian.PutUint64(queue.Data(slot)[at:], rand.Uint64())
		}
		return r, more
	}, p.done)
	if err != nil || p.writes == 0 {
		return err
	}
	return flushQueue(queue)
}

func flushQueue(queue *vhosttest.Queue) error {
	status, err := queue.Do(vhosttest.Request{Type: vhosttest.Flush})
	if err == nil && status != vhosttest.OK {
		err = fmt.Errorf("a flush has failed with status %d", status)
	}
	return err
}
