package main

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"pstorage/admin/views"
)

const (
	healthy = "healthy"
	// detectionTimeout is how long the status may lag behind the real state.
	detectionTimeout = 20 * time.Second
)

// query decodes the JSON output of a command.
func (s *site) query(ctx context.Context, result any, args ...string) error {
	out, err := s.admin().run(ctx, append(args, "--json")...)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(out), result)
}

func (s *site) volume(ctx context.Context, name string) (v views.Volume, err error) {
	err = s.query(ctx, &v, "get-attr", name)
	return v, err
}

// checkStatus returns an action that fails if the status contradicts the real state for longer than
// detectionTimeout.
func (s *site) checkStatus(contradiction func(views.Status) error) action {
	return func(ctx context.Context) error {
		return await(ctx, detectionTimeout, func() error {
			var state views.Status
			if err := s.query(ctx, &state, "stat"); err != nil {
				return err
			}
			return contradiction(state)
		})
	}
}

// checkHealth checks the health invariant: while the cluster says that it is healthy, each chunk
// has all its replicas on the disks of different running hosts, and every block can be read.
func (s *soak) checkHealth(ctx context.Context) error {
	volumes := []string{coldVolume, lunVolume, namespaceVolume}
	for _, g := range s.guests {
		volumes = append(volumes, g.volume)
	}
	claimed := false
	err := s.site.checkStatus(func(state views.Status) (err error) {
		claimed = state.Health == healthy
		for i := 0; claimed && err == nil && i < len(volumes); i++ {
			err = s.site.checkRedundancy(ctx, volumes[i])
		}
		return err
	})(ctx)
	if err != nil || !claimed {
		return err
	}
	s.done["health-check"]++
	return sequence(ctx, s.anyHost(nil).verifyCold, s.eachGuest(func(g *guest, ctx context.Context) error {
		return shell(ctx, `nbdcopy -C 1 --requests=8 "$1" null:`, g.host.uri(g.volume))
	}))
}

// checkRedundancy counts the hosts that have files of each chunk. It skips a volume with packs,
// whose replicas may be empty.
func (s *site) checkRedundancy(ctx context.Context, name string) error {
	v, err := s.volume(ctx, name)
	if err != nil || v.Packing != nil {
		return err
	}
	hosts := map[string]map[*host]bool{} // by chunk
	for _, h := range s.running() {
		for _, d := range h.data {
			for _, path := range d.filesOf(v) {
				index, _, _ := strings.Cut(filepath.Base(path), ".")
				if hosts[index] == nil {
					hosts[index] = map[*host]bool{}
				}
				hosts[index][h] = true
			}
		}
	}
	for index, have := range hosts {
		if len(have) < int(v.ReplicasNorm) {
			return fmt.Errorf("the cluster is healthy, but chunk %s of %s is on %d of %d hosts", index, name, len(have), v.ReplicasNorm)
		}
	}
	return nil
}
