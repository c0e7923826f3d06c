package packing

import (
	"fmt"
	"strings"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

// Conditions reports the volumes that survive less than their attributes promise, or whose chunks
// cannot be converted. It is a health.Source.
func (e *Engine) Conditions(v *fsm.View, add func(health.Condition)) {
	about := func(file uint64, c health.Condition) {
		if v.Node(file) != nil {
			c.Kind, c.Object = health.Volume, strings.TrimPrefix(v.Path(v.VolumeOf(file)), "/")
			add(c)
		}
	}
	if searched := e.keeper.conditions(about); v.Packs().Usage(0).Packs > 0 && (!searched || e.auditor.overlaps() == nil) {
		add(health.Condition{Code: catalog.LeaderChanged, Planned: true, What: "the new leader has not checked the packs yet"})
	}
	e.converter.conditions(v, about)
	for file, o := range e.auditor.overlaps() {
		about(file, o.condition())
	}
}

func (k *keeper) conditions(about func(uint64, health.Condition)) (searched bool) {
	k.mu.Lock()
	degraded, pinned := k.health, k.pinned // replaced as a whole
	k.mu.Unlock()
	for file, h := range degraded {
		about(file, h.condition())
	}
	for file := range pinned {
		about(file, health.Condition{Code: catalog.PackingStalled,
			What:   "{has|have} shards of lost data that cannot be moved off a chunk server that is being removed",
			Advice: `run "pstorage recover-packed VOLUME", or overwrite the lost blocks`})
	}
	return degraded != nil
}

func (c *converter) conditions(v *fsm.View, about func(uint64, health.Condition)) {
	for file, why := range c.obstacles() {
		about(file, health.Condition{Code: catalog.PackingStalled, What: "{is|are} not being converted: " + why})
	}
	for _, file := range v.Packs().Files() {
		u := v.Packs().Usage(file)
		if why := c.restoreObstacle(file, u); why != "" {
			for _, volume := range v.Dependents(file) {
				about(volume, health.Condition{Code: catalog.PackingStalled, What: "cannot be opened, because " + why,
					Advice: `start the chunk servers or free space on them, or cancel the recovery with "pstorage acknowledge-loss"`})
			}
		}
		if u.Uncertain > 0 {
			for _, volume := range v.Dependents(file) {
				about(volume, health.Condition{Code: catalog.RecoveryUncertain,
					What: "{is|are} kept closed, because the recovered metadata cannot tell whether recover-packed has restored older data"})
			}
		}
		if u.Live() == 0 {
			continue
		}
		if have, want := int(c.paritiesOf(v, file).least()), v.Policy(file, v.Node(file)).Survives(); have < want {
			about(file, health.Condition{Code: catalog.EncodingWeaker, Planned: true,
				What: fmt.Sprintf("{has|have} packed data that survives %s instead of %d until it is converted", english.Count(have, "failure"), want)})
		}
	}
}

// obstacles says, by file, why pending chunks are not converted.
func (c *converter) obstacles() map[uint64]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := map[uint64]string{}
	for file, p := range c.progress {
		if why := p.stalled(); why != "" {
			all[file] = why
		}
	}
	return all
}

func (h redundancy) condition() health.Condition {
	if h.spare < 0 {
		c := health.Condition{Code: catalog.ShardsUnavailable, What: "{has|have} packed data of which too few shards are available",
			Advice: "check the disks with hard errors in get-event, and the free space. Blocks that cannot be repaired will be marked as lost"}
		if h.down {
			c.Advice = `start or reconnect the chunk servers that are down, or give up permanently lost servers with "pstorage rm-cs -f ID"`
		}
		return c
	}
	return health.Condition{Code: catalog.ShardsMissing, What: "{lacks|lack} shards of packed data, which survives " + further(h.spare)}
}

func (o overlap) condition() health.Condition {
	return health.Condition{Code: catalog.DomainShared,
		What: fmt.Sprintf("{has|have} chunks with several replicas or shards in one %s, as on chunk servers %d and %d. They survive %s",
			o.domain, o.servers[0], o.servers[1], further(o.survives)),
		Advice: fmt.Sprintf("wait until they are moved apart. If no other %s has space for them, add one", o.domain)}
}

func further(failures int) string {
	if failures <= 0 {
		return "no further failure"
	}
	return english.Count(failures, "further failure")
}
