package hosts

import (
	"context"
	"slices"

	"pstorage/meta/chunks/placement"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
)

// ListHosts describes all hosts, or one in detail.
func (s *Service) ListHosts(ctx context.Context, in *metapb.ListHostsRequest) (*metapb.ListHostsReply, error) {
	if err := s.leader.Verify(ctx); err != nil {
		return nil, leader.Status(err)
	}
	if in.Host != "" {
		t, err := s.find(in.Host)
		if err != nil {
			return nil, leader.Status(err)
		}
		s.describeObstacles(t)
		return &metapb.ListHostsReply{Hosts: []*metapb.HostInfo{t.info}}, nil
	}
	out, live := &metapb.ListHostsReply{}, s.observe()
	err := s.leader.View(func(v *fsm.View) error {
		for _, h := range takeInventory(v).hosts {
			out.Hosts = append(out.Hosts, s.describe(v, h, live))
		}
		return nil
	})
	return out, leader.Status(err)
}

// observation is what the leader knows about daemons besides the state.
type observation struct {
	members []*metapb.Mds
	daemons []*metapb.Daemon
}

func (s *Service) observe() observation {
	return observation{s.members.List(), s.leader.Daemons().List().Daemons}
}

// subject is the host that a request is about.
type subject struct {
	*host
	inventory *inventory
	live      observation
	info      *metapb.HostInfo
}

func (s *Service) find(name string) (*subject, error) {
	t := &subject{live: s.observe()}
	err := s.leader.View(func(v *fsm.View) (err error) {
		t.inventory = takeInventory(v)
		if t.host, err = t.inventory.find(name); err != nil {
			return err
		}
		t.info = s.describe(v, t.host, t.live)
		t.info.MissingReplicas = s.missingReplicas(v, t.host)
		for _, a := range attachments(v, t.host, t.identities) {
			t.info.Attached = append(t.info.Attached, a.Path)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	t.info.Resources = s.leaving(t.nodes)
	return t, nil
}

func (s *Service) leaving(nodes []string) (resources []string) {
	for _, node := range nodes {
		resources = append(resources, s.ha.Leaving(node)...)
	}
	return resources
}

func (s *Service) describe(v *fsm.View, h *host, live observation) *metapb.HostInfo {
	out := &metapb.HostInfo{Id: h.id, Name: h.name, Certificates: h.certificates, HighlyAvailable: len(h.nodes) > 0, SinceUnix: h.absence.GetSince()}
	switch {
	case h.absence.GetRemoving():
		p := s.progressOf(h.hostKey)
		out.Mode, out.Step, out.Waiting = metapb.HostInfo_REMOVING, p.step, p.waiting
	case h.absence != nil:
		out.Mode = metapb.HostInfo_MAINTENANCE
	}
	for _, m := range live.members {
		if slices.Contains(h.memberIDs(), m.Id) {
			out.Daemons = append(out.Daemons, &metapb.HostDaemon{Kind: daemons.MetadataServer, Number: m.Id, State: memberStates[m.State],
				Address: m.Address, Version: m.Version, Leader: m.Leader})
		}
	}
	for _, record := range h.servers {
		c := s.leader.ChunkServer(v, record)
		out.Location = c.Location
		out.Daemons = append(out.Daemons, &metapb.HostDaemon{Kind: daemons.ChunkServer, Number: uint64(c.Id), State: s.serverState(c),
			Address: c.Address, Path: c.Folder, Version: c.Version})
	}
	for _, id := range h.identities {
		out.Daemons = append(out.Daemons, &metapb.HostDaemon{Kind: daemons.Targets, State: s.frontEndState(v, id), Address: v.Host(id).GetAddress()})
	}
	addClients(out, live.daemons)
	return out
}

var memberStates = map[metapb.Mds_State]metapb.HostDaemon_State{
	metapb.Mds_AVAIL: metapb.HostDaemon_UP, metapb.Mds_JOINING: metapb.HostDaemon_JOINING, metapb.Mds_UNAVAIL: metapb.HostDaemon_DOWN,
	metapb.Mds_STANDBY: metapb.HostDaemon_STANDBY,
}

func (s *Service) serverState(c *metapb.Server) metapb.HostDaemon_State {
	switch {
	case s.leader.Sessions().MayComeBack(c.Id):
		return metapb.HostDaemon_UNKNOWN
	case c.State != metapb.Server_ACTIVE:
		return metapb.HostDaemon_DOWN
	case c.Releasing:
		return metapb.HostDaemon_RELEASING
	case c.Failing:
		return metapb.HostDaemon_FAILING
	}
	return metapb.HostDaemon_UP
}

func (s *Service) frontEndState(v *fsm.View, id string) metapb.HostDaemon_State {
	state := s.leader.FrontEndState(id)
	switch {
	case v.ServingNode(id) == nil:
		return state
	case s.leader.NodeLeft(id) == 0:
		return metapb.HostDaemon_DOWN
	}
	return metapb.HostDaemon_UP
}

// addClients adds the running daemons that the state has no record of, such as mounts.
func addClients(h *metapb.HostInfo, all []*metapb.Daemon) {
	for _, d := range all {
		recorded := d.Kind == daemons.MetadataServer || d.Kind == daemons.ChunkServer || d.Kind == daemons.Targets
		if d.Host == h.Name && d.SilentUnix == 0 && !recorded {
			h.Daemons = append(h.Daemons, &metapb.HostDaemon{Kind: d.Kind, State: metapb.HostDaemon_UP, Path: d.Name, Version: d.Version})
		}
	}
}

// missingReplicas counts the chunks that lack a replica in a failure domain of the host, and the
// host's replicas that are not verified yet.
func (s *Service) missingReplicas(v *fsm.View, h *host) (n uint64) {
	if len(h.servers) == 0 {
		return 0
	}
	fleet := s.leader.Sessions().Fleet(v, config.Parse(v.Config()))
	degradedChunks(v, func(c *fsm.Chunk, f *fsm.File) {
		taken := fleet.Places(c.Insync)
		if slices.ContainsFunc(h.servers, func(r *fsmpb.Server) bool { return placement.Fits(fleet.Place(r.Id), f.Policy.Domain, taken) }) {
			n++
		}
	})
	for _, r := range h.servers {
		n += s.leader.ChunkServer(v, r).Unverified
	}
	return n
}

// degradedChunks visits the chunks with too few replicas in sync.
func degradedChunks(v *fsm.View, visit func(*fsm.Chunk, *fsm.File)) {
	var c fsm.Chunk
	var f *fsm.File
	v.Watch(0, fsm.ChunkKey{}, func(_ int, k fsm.ChunkKey) bool {
		if f == nil || f.ID != k.File {
			f, _ = v.File(k.File) // nil if it was deleted
		}
		if f != nil && v.Chunk(k, &c) && len(c.Insync) < int(f.Policy.Norm) {
			visit(&c, f)
		}
		return true
	})
}

// attachments returns the requests that detach a host from all of its volumes.
func attachments(v *fsm.View, h *host, identities []string) (all []*metapb.DetachVolumeRequest) {
	v.Each(fsm.Attached, func(id uint64, n *fsmpb.Node) bool {
		for _, a := range n.Attachments.GetHosts() {
			if a.State != fsmpb.Attachment_DETACHED && h.isClient(v, identities, a.Host, a.HostId) {
				all = append(all, &metapb.DetachVolumeRequest{Path: v.Path(id), Host: &metapb.HostName{Name: a.Host, Id: a.HostId, Shown: a.Shown}})
			}
		}
		return true
	})
	return all
}
