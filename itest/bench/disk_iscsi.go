package main

import (
	"context"
	"errors"
	"strings"
	"time"

	"pstorage/internal/retry"
	"pstorage/itest/harness/nbd"
	"pstorage/meta/leader"
)

// runISCSI runs a job of only reads or only writes in one session of libiscsi, without flushes.
func (s *site) runISCSI(ctx context.Context, c config, j job, duration time.Duration) (w work, err error) {
	generator, err := compile(ctx, c, loadSource, "-liscsi")
	if err != nil {
		return w, err
	}
	help, err := execute(ctx, s.binary, "set-attr", "--help")
	if err != nil {
		return w, err
	}
	var options []string
	name := s.volumeName(j.volume)
	// A binary without the attribute caches all writes that have no FUA.
	switch hasAttribute := strings.Contains(help, "write-cache"); {
	case !hasAttribute && !j.writeCache:
		options = []string{"fua"}
	case hasAttribute && j.writeCache:
		if _, err := s.cluster.Run(ctx, "set-attr", name, "write-cache=on"); err != nil {
			return w, err
		}
		defer func() {
			_, resetErr := s.cluster.Run(ctx, "set-attr", name, "write-cache=inherit")
			err = errors.Join(err, resetErr)
		}()
		// The command does not wait for the renewal that enables the cache of an open volume.
		if err := retry.Sleep(ctx, leader.RenewEvery*3/2); err != nil {
			return w, err
		}
	}
	// This client opens the volume before the run, and leaves no cached writes to the next one.
	client, err := nbd.Connect(s.uri(j.volume))
	if err != nil {
		return w, err
	}
	defer client.Close()
	c.time = duration
	w, err = s.counted(func() (work, error) {
		p := nbd.Pattern{Size: j.block, Depth: j.depth, Write: j.writes(), Sequential: !j.random()}
		r, err := throughISCSI(ctx, c, generator, &contender{uri: s.cluster.ISCSI(name)}, p, options...)
		return work{requests: int64(r.perSecond * duration.Seconds()), runtime: duration, p99: time.Duration(r.p99) * time.Microsecond}, err
	})
	if j.writes() {
		w.writes = w.requests
	}
	return w, errors.Join(err, client.Flush())
}
