package hosts

import (
	"fmt"
	"slices"
	"strings"

	"pstorage/internal/english"
	"pstorage/meta/chunks/packing"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
)

// checkKnown fails while a new leader cannot tell which servers are up.
func (s *Service) checkKnown(t *subject) error {
	if s.leader.Verifying() {
		return refused("the recovered metadata is still being verified; see stat")
	}
	unknown := slices.ContainsFunc(t.live.members, func(m *metapb.Mds) bool { return m.State == metapb.Mds_UNKNOWN })
	for _, h := range t.inventory.hosts {
		unknown = unknown || slices.ContainsFunc(h.serverIDs(), s.leader.Sessions().MayComeBack)
	}
	if unknown {
		return fmt.Errorf("not all servers have reported to the new leader: %w", leader.ErrNotYet)
	}
	return nil
}

// others returns the absences of all other hosts.
func (t *subject) others() []*fsmpb.Absence {
	return slices.DeleteFunc(slices.Clone(t.inventory.absences.Hosts), func(a *fsmpb.Absence) bool { return a == t.absence })
}

func isAbsent(all []*fsmpb.Absence, member uint64) bool {
	return slices.ContainsFunc(all, func(a *fsmpb.Absence) bool { return slices.Contains(a.Members, member) })
}

// quorumObstacle says why the metadata servers could not do without some members. If these are
// removed, the quorum shrinks.
func quorumObstacle(all []*metapb.Mds, members []uint64, others []*fsmpb.Absence, removed bool) string {
	voters, available, affected := 0, 0, false
	for _, m := range all {
		own := slices.Contains(members, m.Id)
		if !m.Votes() {
			continue
		}
		if affected = affected || own; !own || !removed {
			voters++
		}
		if !own && m.State == metapb.Mds_AVAIL && !isAbsent(others, m.Id) {
			available++
		}
	}
	switch {
	case !affected || available > voters/2:
		return ""
	case voters == 0, voters == 1 && !removed:
		return "it runs the only metadata server that votes"
	}
	return fmt.Sprintf("only %d of %d metadata servers would be available, and the quorum is %d (start the others, or end their maintenance)",
		available, voters, voters/2+1)
}

// replicaObstacle names a volume that has too few healthy replicas without some chunk servers.
func (s *Service) replicaObstacle(v *fsm.View, servers []uint32, needed func(fsm.Policy) int) (obstacle string) {
	var c fsm.Chunk
	for _, server := range servers {
		if x := packing.ExposureOf(v, server, servers, s.leader.Sessions().Readable); x.Lost > 0 && obstacle == "" {
			obstacle = fmt.Sprintf("volume %s would have too few available shards", x.Volume)
		}
		v.Replicas(server, func(b *fsm.Block) bool {
			f, err := v.File(b.File)
			return err != nil || b.Each(func(index uint32) bool {
				k := fsm.ChunkKey{File: b.File, Index: index}
				if !v.Chunk(k, &c) {
					return true
				}
				left := 0
				for _, id := range c.Insync {
					if !slices.Contains(servers, id) && s.leader.Sessions().Readable(id, k) {
						left++
					}
				}
				if need := needed(f.Policy); left < need && obstacle == "" {
					obstacle = fmt.Sprintf("volume %s would have %s, and needs %d", strings.TrimPrefix(f.Path, "/"), english.Count(left, "available replica"), need)
				}
				return obstacle == ""
			})
		})
	}
	return obstacle
}

func toWrite(p fsm.Policy) int { return max(int(p.Min), 1) }
func toRead(fsm.Policy) int    { return 1 }

// serviceObstacles says which targets and resources cannot leave a host.
func (s *Service) serviceObstacles(h *host) (all []string, err error) {
	for _, node := range h.nodes {
		more, err := s.ha.Obstacles(node)
		if err != nil {
			return nil, err
		}
		all = append(all, more...)
	}
	err = s.leader.View(func(v *fsm.View) error {
		all = append(all, fixedTargets(v, h.targetHosts(h.identities))...)
		return nil
	})
	return all, err
}

// targetHosts returns the names under which targets can be registered on a host.
func (h *host) targetHosts(identities []string) []string {
	if h.namesake {
		return identities
	}
	return append(slices.Clone(identities), h.label)
}

// fixedTargets describes the running targets of a host that high availability does not move.
func fixedTargets(v *fsm.View, host []string) (all []string) {
	for _, t := range v.Targets() {
		if !t.Enabled || !slices.Contains(host, t.Host) {
			continue
		}
		if v.ServingNode(t.Host) == nil || v.Resource(fsm.ResourceOf(t)).GetSettings().GetStopped() {
			all = append(all, fmt.Sprintf("target %s is not highly available (move or stop it)", t.Name))
		}
	}
	return all
}

// openVolumes describes the volumes that local clients of a host use; empty: there are none.
func (s *Service) openVolumes(v *fsm.View, h *host) string {
	paths := s.leader.OpenOn(v, func(name, id string) bool { return h.isClient(v, h.identities, name, id) })
	if len(paths) == 0 {
		return ""
	}
	for i, p := range paths {
		paths[i] = strings.TrimPrefix(p, "/")
	}
	return "it has " + english.Names("volume", paths, len(paths)) + " open (migrate or stop the clients)"
}

// present omits the empty texts.
func present(texts ...string) []string {
	return slices.DeleteFunc(texts, func(text string) bool { return text == "" })
}
