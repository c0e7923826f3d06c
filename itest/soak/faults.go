package main

import (
	"context"
	"fmt"
	"log"
	"slices"

	"pstorage/admin/views"
)

// fault breaks something, runs an action while the cluster is degraded, and ends the fault.
type fault func(s *soak, ctx context.Context, meanwhile action) error

var faults = map[string]fault{
	"reboot":    (*soak).reboot,
	"kill-disk": (*soak).killDisk,
	"power-cut": (*soak).cutPower,
	"blackout":  (*soak).blackOut,
	"fill":      (*soak).fill,
	"damage":    (*soak).damage,
}

// faultNamed returns a fault of either table, or nil.
func faultNamed(name string) fault {
	if f := faults[name]; f != nil {
		return f
	}
	return permanentFaults[name]
}

// reboot evacuates a host and reboots it. The hosts take turns.
func (s *soak) reboot(ctx context.Context, meanwhile action) error {
	h := s.site.hosts[s.done["reboot"]%len(s.site.hosts)]
	log.Print("    ", h.name)
	if err := s.evacuate(ctx, h); err != nil {
		return err
	}
	return sequence(ctx, h.shutDown, s.awaitProgress, meanwhile, h.boot)
}

func (s *soak) evacuate(ctx context.Context, h *host) error {
	for _, g := range s.guestsOn(h) {
		if err := s.migrate(ctx, g); err != nil {
			return err
		}
	}
	return nil
}

// killDisk fails a disk under its running chunk server. The replicas must be rebuilt without any
// command, and then the disk is replaced.
func (s *soak) killDisk(ctx context.Context, meanwhile action) error {
	h := s.anyHost(nil)
	d := pick(s.rnd, h.data)
	log.Print("    ", h.name, " ", chunkServerName(d))
	var dead views.CS
	rebuilt := s.site.awaitState("the dead disk's replicas are rebuilt", func(state views.Status) bool {
		i := slices.IndexFunc(state.CS, func(cs views.CS) bool { return cs.Status != "active" && cs.Status != "dropped" })
		if i < 0 {
			return false
		}
		dead = state.CS[i]
		return dead.Host == h.name && state.Chunks.Degraded == 0
	})
	if err := sequence(ctx, d.fail, s.awaitProgress, meanwhile, rebuilt); err != nil {
		return err
	}
	h.daemons[chunkServerName(d)].Kill()
	return sequence(ctx, append([]action{d.unmount, h.command("rm-cs", "--force", "--yes", fmt.Sprint(dead.ID))}, h.addDisk(d)...)...)
}

// cutPower cuts the power of a host with a guest, fences it, and restarts its guests elsewhere.
func (s *soak) cutPower(ctx context.Context, meanwhile action) error {
	h := pick(s.rnd, s.guests).host
	log.Print("    ", h.name)
	if err := h.cutPower(ctx); err != nil {
		return err
	}
	for _, g := range s.guestsOn(h) {
		g.host = s.anyHost(nil)
		if err := sequence(ctx, g.crash, g.host.command("detach", g.volume, "--host", h.name, "--force"), g.boot); err != nil {
			return err
		}
	}
	return sequence(ctx, s.awaitProgress, meanwhile, s.site.healNetwork, h.boot)
}

// blackOut cuts the power of all hosts.
func (s *soak) blackOut(ctx context.Context, meanwhile action) error {
	for _, h := range s.site.hosts {
		if err := h.cutPower(ctx); err != nil {
			return err
		}
	}
	return sequence(ctx, s.eachGuest((*guest).crash), s.site.healNetwork, s.site.onAll((*host).boot), s.eachGuest((*guest).boot), meanwhile)
}
