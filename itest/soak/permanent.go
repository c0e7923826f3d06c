package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"strings"
	"time"

	"pstorage/admin/views"
)

// offlineTimeout replaces the default of 5 minutes while a fault stays.
const offlineTimeout = 20 * time.Second

// permanentFaults stay until the rest of the cluster has proved that it serves without them. Only
// then does the machine return, and it must rejoin without a command.
var permanentFaults = map[string]fault{
	"lose-host":     permanent((*soak).cutPower),
	"lose-disk":     permanent((*soak).blackOutAndLoseDisk),
	"strand-leader": permanent((*soak).strandLeader),
}

// permanent keeps a fault until snapshots, creation and migration have worked, the replicas are
// rebuilt, and the status names nothing but the fault.
func permanent(inject fault) fault {
	return func(s *soak, ctx context.Context, meanwhile action) error {
		setTimeout := func(value string) action {
			return func(ctx context.Context) error {
				return s.site.admin().command("set-config", "mds.wd.offline_tout="+value)(ctx)
			}
		}
		serve := func(ctx context.Context) error {
			g := pick(s.rnd, s.guests)
			return sequence(ctx, meanwhile, s.rotateAll, s.operation("clone", g), s.operation("migrate", g), s.site.awaitOnlyFaults, s.awaitProgress)
		}
		return sequence(ctx, setTimeout(offlineTimeout.String()), func(ctx context.Context) error { return inject(s, ctx, serve) }, setTimeout(""))
	}
}

// blackOutAndLoseDisk cuts the power of all hosts. One chunk server does not start again.
func (s *soak) blackOutAndLoseDisk(ctx context.Context, meanwhile action) error {
	h := s.anyHost(nil)
	h.dead = pick(s.rnd, h.data)
	log.Print("    ", h.name, " ", chunkServerName(h.dead))
	rejoin := h.startChunkServer(h.dead)
	defer func() { h.dead = disk{} }()
	return s.blackOut(ctx, func(ctx context.Context) error { return sequence(ctx, meanwhile, rejoin) })
}

// strandLeader cuts the leader's host off from the host without a metadata server. It keeps its
// quorum, but takes no part in the test meanwhile.
func (s *soak) strandLeader(ctx context.Context, meanwhile action) error {
	var state views.Status
	if err := s.site.query(ctx, &state, "stat"); err != nil {
		return err
	}
	i := slices.IndexFunc(s.site.hosts, func(h *host) bool {
		return slices.ContainsFunc(state.MDS, func(m views.MDS) bool { return m.Leader && strings.HasPrefix(m.Address, h.net.Address()+":") })
	})
	if i < 0 {
		return errors.New("no metadata server leads")
	}
	h := s.site.hosts[i]
	log.Print("    ", h.name)
	if err := s.evacuate(ctx, h); err != nil {
		return err
	}
	h.up = false
	defer func() { h.up = true }()
	if err := h.net.Part(s.site.admin().net); err != nil {
		return err
	}
	return sequence(ctx, s.awaitProgress, meanwhile, s.site.healNetwork, h.shutDown, h.boot)
}

// faultConditions name a machine that is down or unreachable, or stay until they are acknowledged.
var faultConditions = []string{"host-down", "chunk-server-offline", "chunk-server-unanswering", "chunk-server-unreachable", "client-unreachable",
	"metadata-server-down", "target-standby-down", "ha-node-silent", "ha-node-isolated", "writes-lost", "torn-blocks-kept"}

// awaitOnlyFaults waits until the cluster has repaired all that it can without the failed machine.
func (s *site) awaitOnlyFaults(ctx context.Context) error {
	return await(ctx, healTimeout, func() error {
		var state views.Status
		if err := s.query(ctx, &state, "stat"); err != nil {
			return err
		}
		for _, c := range state.Conditions {
			atDeadHost := func(h *host) bool { return !h.up && strings.Contains(c.Summary, " at "+h.net.Address()+":") }
			if !slices.Contains(faultConditions, c.Condition) && (c.Condition != "service-down" || !slices.ContainsFunc(s.hosts, atDeadHost)) {
				return fmt.Errorf("the condition %s has not cleared: %s", c.Condition, c.Summary)
			}
		}
		if state.Recovery.Merging > 0 {
			return fmt.Errorf("%d deleted snapshots are not merged", state.Recovery.Merging)
		}
		return nil
	})
}
