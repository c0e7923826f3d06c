package leader

import (
	"fmt"
	"slices"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// spaceBudget answers clients' questions about the space for background work, in one view.
type spaceBudget struct {
	l      *Leader
	v      *fsm.View
	strict bool
	fleet  balance.Fleet // with the space that background work may take
}

func newSpaceBudget(l *Leader, v *fsm.View, set config.Settings) spaceBudget {
	return spaceBudget{l, v, set.StrictFailureDomain, l.sessions.Fleet(v, set).For(balance.Background)}
}

// grant lets a file's holder write what leaves the headroom free. It does not consider single
// servers, because new chunks avoid the fuller ones, and starved chunks move off them.
func (b spaceBudget) grant(in *metapb.SpaceClaim) (*metapb.SpaceGrant, error) {
	if err := checkClient(in.Client); err != nil {
		return nil, err
	}
	f, err := b.v.File(in.File)
	if err != nil {
		return nil, err
	}
	if !isHolder(f.Node, in.Client, in.Epoch) {
		return nil, fmt.Errorf("file %d, epoch %d: %w", in.File, in.Epoch, fsm.ErrNotHolder)
	}
	servers := b.fleet.Usable()
	replicas, domain := placement.Replicas(servers, f.Policy, b.strict)
	if placement.Places(servers, domain) < replicas { // the writes wait for servers, and report that
		return &metapb.SpaceGrant{Bytes: in.Bytes}, nil
	}
	if placement.Room(servers, domain, replicas) == 0 {
		work := balance.Importing
		if f.Node.Flattening {
			work = balance.Flattening
		}
		b.l.sessions.Claims.Pause(work, balance.AllServers)
		return &metapb.SpaceGrant{Paused: true}, nil
	}
	for i := range servers {
		servers[i].Free -= min(servers[i].Free, b.fleet[servers[i].Server].Pending)
	}
	bytes := min(in.Bytes, placement.Room(servers, domain, replicas))
	b.l.sessions.Claims.Take(balance.AllServers, bytes)(bytes)
	return &metapb.SpaceGrant{Bytes: bytes}, nil
}

// estimate compares the space that some work needs with the space that it may take.
func (b spaceBudget) estimate(in *metapb.SpaceDemand) (*metapb.SpaceEstimate, error) {
	switch {
	case len(in.Drain) > 0:
		return b.toDrain(in.Drain), nil
	case in.Volume == nil:
		return nil, invalid("the demand for space names no volume")
	case in.Change:
		return &metapb.SpaceEstimate{Needed: b.toFollowAttributes(in.Volume.Path), Spare: totalFree(b.fleet.Usable())}, nil
	}
	policy, err := plannedPolicy(b.v, in.Volume)
	if err != nil {
		return nil, err
	}
	bytes, servers := in.Bytes, b.fleet.Usable()
	if in.Flatten {
		bytes = b.toFlatten(in.Volume.Path)
	}
	replicas, domain := placement.Replicas(servers, policy, b.strict)
	if placement.Places(servers, domain) < replicas {
		return nil, nil // it is not space that is lacking
	}
	return &metapb.SpaceEstimate{Needed: bytes * uint64(replicas), Spare: placement.Room(servers, domain, replicas) * uint64(replicas)}, nil
}

func totalFree(servers []placement.Candidate) (free uint64) {
	for _, c := range servers {
		free += c.Free
	}
	return free
}

func (b spaceBudget) toDrain(ids []uint32) *metapb.SpaceEstimate {
	out := &metapb.SpaceEstimate{}
	var stay []topology.Place
	for id, s := range b.fleet {
		if slices.Contains(ids, id) {
			out.Needed += s.Used
		} else if s.Active && !s.Leaving {
			stay = append(stay, s.Place)
		}
	}
	targets := successors(b.v, b.fleet, ids, stay, b.strict).Usable()
	out.Spare = totalFree(slices.DeleteFunc(targets, func(c placement.Candidate) bool { return slices.Contains(ids, c.Server) }))
	return out
}

// toFollowAttributes estimates the bytes of the replicas that the files within a path lack, and of
// all pending unpacking. It takes a file's first chunk as typical.
func (b spaceBudget) toFollowAttributes(path string) uint64 {
	var nominal uint64
	for id := range b.v.IDs(fsm.Degraded) {
		f, err := b.v.File(id)
		if err != nil || !fsm.Within(b.v.Path(b.v.VolumeOf(id)), path) {
			continue
		}
		b.v.Chunks(id, 0, func(_ uint32, c *fsm.Chunk) bool {
			nominal += f.Counts.Degraded * f.Policy.ChunkSize * uint64(max(int(f.Policy.Norm)-len(c.Insync), 1))
			return false
		})
	}
	return b.thin(nominal) + b.l.packing.Unpacking(b.v)
}

// toFlatten estimates the data that a clone still reads from its parents.
func (b spaceBudget) toFlatten(path string) uint64 {
	clone, err := b.v.Lookup(path)
	if err != nil {
		return 0
	}
	var nominal uint64
	for id, n := clone.ID, clone.Node; len(n.GetParentSnapshot()) > 0; {
		parent, err := b.v.ParentOf(id, n.ParentSnapshot)
		if err != nil {
			break
		}
		id, n = parent.File, b.v.Node(parent.File)
		nominal += fsm.SnapshotBytes(b.v, parent)
	}
	return min(b.thin(nominal), clone.Node.Size)
}

// thin estimates the data in chunks of a total size, from how full the cluster's replicas are.
func (b spaceBudget) thin(nominal uint64) uint64 {
	var used, replicas float64
	for _, s := range b.fleet {
		used, replicas = used+float64(s.Used), replicas+float64(s.Replicas)
	}
	_, _, n := b.v.Totals()
	if replicas == 0 || b.v.ChunkBytes() == 0 {
		return 0
	}
	return uint64(float64(nominal) * used / replicas * float64(n.Chunks) / float64(b.v.ChunkBytes()))
}
