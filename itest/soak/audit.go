package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"path/filepath"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/harness/workload"
)

// audit ends a run. It checks the guests' data and all replicas, and then deletes everything.
func (s *soak) audit(ctx context.Context) error {
	log.Printf("steps: %v", s.done)
	if s.done["health-check"] == 0 && s.options.steps == "" {
		return errors.New("the cluster never said that it is healthy")
	}
	expireAll := s.eachGuest(func(g *guest, ctx context.Context) error { return s.expire(ctx, g, 0) })
	remove := s.eachGuest(func(g *guest, ctx context.Context) error {
		return s.site.admin().command("rm", g.volume, "--force")(ctx)
	})
	return sequence(ctx, s.mirrors.finish, expireAll, s.site.admin().command("scrub", "--wait"), s.settle, s.eachGuest((*guest).retire),
		s.eachLUN((*hypervisor).retire), s.site.deleteSubsystem,
		s.packs.finish, s.site.compareReplicas, remove, s.site.admin().command("rm", coldVolume, lunVolume, namespaceVolume, "--force"),
		s.site.awaitEmpty, s.site.onAll((*host).shutDown), s.site.checkLogs)
}

// retire stops the guest, checks its volume, and reports the result.
func (g *guest) retire(ctx context.Context) error {
	if err := g.stop(ctx); err != nil {
		return err
	}
	committed := g.committed.Load()
	if err := g.inspect(ctx); err != nil {
		return err
	}
	log.Printf("%s: %d transactions acknowledged, %d found, longest pause %v", g.volume, committed, g.committed.Load(),
		time.Duration(g.longestPause.Load()).Round(100*time.Millisecond))
	return nil
}

// compareReplicas stops the cluster, compares the bytes of all replicas, and starts it again.
func (s *site) compareReplicas(ctx context.Context) error {
	idle := s.awaitState("all layers are merged", func(state views.Status) bool { return state.Recovery.Merging+state.Recovery.Moving == 0 })
	// The metadata servers stop first, or they would react to the loss of the chunk servers.
	stopMDS := s.onAll(func(h *host, _ context.Context) error { return h.stop(mdsName) })
	stopFrontEnds := s.onAll(func(h *host, _ context.Context) error { return h.stop(frontEndName) })
	if err := sequence(ctx, stopFrontEnds, s.awaitHealthy, idle, stopMDS, s.onAll((*host).shutDown)); err != nil {
		return err
	}
	var dirs []string
	for _, d := range s.dataDisks() {
		dirs = append(dirs, chunkServerDir(d))
	}
	readable, err := s.readableLayers()
	if err != nil {
		return err
	}
	compared, err := workload.IdenticalAt(ctx, s.binary, dirs, 3, readable)
	if err != nil {
		return err
	}
	if files, _ := s.chunkFiles(); compared.Layers == 0 || len(files) == 0 {
		return errors.New("the disks have no replicas")
	}
	log.Printf("%d replicas of %d layers are identical", compared.Replicas, compared.Layers)
	return sequence(ctx, s.onAll((*host).boot), s.awaitHealthy)
}

func (s *site) chunkFiles() ([]string, error) {
	return filepath.Glob(s.scratch + "/host*/disk*/cs/store/chunks/*/*/*")
}

// awaitEmpty waits until neither stat nor the disks show any data.
func (s *site) awaitEmpty(ctx context.Context) error {
	if err := s.awaitState("no space is in use", func(state views.Status) bool { return state.Space.Used+state.Chunks.Total == 0 })(ctx); err != nil {
		left, _ := s.chunkFiles()
		return fmt.Errorf("%w\nchunk files: %v", err, left)
	}
	return await(ctx, healTimeout, func() error {
		left, err := s.chunkFiles()
		if len(left) > 0 {
			return fmt.Errorf("%d chunk files are left, such as %s", len(left), left[0])
		}
		return err
	})
}

// checkLogs fails if a daemon has survived a bug.
func (s *site) checkLogs(ctx context.Context) error {
	return shell(ctx, `! grep -E 'panic|assertion failed' "$1"/*-*.log`, s.logs)
}
