package leader

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/english"
	"pstorage/meta/chunks/packing"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// GetPack says where the shards of a pack are. A chunk server takes a block for lost on the strength
// of the answer, so that must be current.
func (l *Leader) GetPack(ctx context.Context, in *packpb.GetPackRequest) (*packpb.Located, error) {
	if err := l.Verify(ctx); err != nil {
		return nil, Status(err)
	}
	if err := l.checkVerified(); err != nil {
		return nil, Status(err)
	}
	at, err := l.packing.Locate(in)
	return at, Status(err)
}

// LocatePack is GetPack for chunk servers.
func (l *Leader) LocatePack(ctx context.Context, in *packpb.GetPackRequest) (*packpb.Located, error) {
	return l.GetPack(ctx, in)
}

// packHost implements packing.Leader.
type packHost struct{ *Leader }

func (p packHost) Barrier(ctx context.Context) error { return p.consensus.Barrier(ctx) }

// encodingCheck refuses attributes for a path that the cluster cannot follow.
type encodingCheck struct {
	*Leader
	path    string // need not exist
	set     *metapb.Attributes
	inherit []string
}

// run returns a gRPC status.
func (c encodingCheck) run(level packpb.Check) error {
	affected := c.set.GetEncoding()+c.set.GetCompression()+c.set.GetFailureDomain() != "" || len(c.inherit) > 0
	if !affected || level == packpb.Check_UNCHECKED {
		return nil
	}
	policy, err := c.feasible()
	scheme, failures := policy.Scheme(), int(policy.Norm)-1
	if err != nil || level != packpb.Check_SAFE || c.set.GetEncoding() == "" || scheme.Data == 0 || scheme.Parity >= failures {
		return Status(err)
	}
	weaker, err := status.Newf(codes.InvalidArgument, "encoding %v survives only %s, while %d replicas survive %d", scheme,
		english.Count(scheme.Parity, "failure"), policy.Norm, failures).WithDetails(&packpb.Weaker{})
	return cmp.Or(err, weaker.Err())
}

// feasible returns the policy that the path would have.
func (c encodingCheck) feasible() (policy fsm.Policy, err error) {
	set := c.Settings()
	err = c.View(func(v *fsm.View) (err error) {
		if policy, err = v.PolicyAfter(c.path, attributesIn(c.set), c.inherit); err != nil {
			return nil // the state machine explains that
		}
		fleet := c.sessions.Fleet(v, set)
		var places []topology.Place
		spaceKnown := true
		for _, s := range fleet {
			if !s.Leaving {
				places, spaceKnown = append(places, s.Place), spaceKnown && s.Active
			}
		}
		if err := packing.CheckScheme(policy, places, set); err != nil || policy.Scheme() != (packpb.Scheme{}) || !spaceKnown {
			return err
		}
		all := slices.Concat(fleet.Candidates(), fleet.Reserve())
		replicas, domain := placement.Replicas(all, policy, set.StrictFailureDomain)
		return c.roomToUnpack(v, placement.Room(all, domain, replicas)*uint64(replicas))
	})
	return policy, err
}

// roomToUnpack fails if the volumes that follow the path's attributes would not fit as replicas.
// Without this check, unpacking would merely stop when the disks are almost full.
func (c encodingCheck) roomToUnpack(v *fsm.View, room uint64) error {
	growth := int64(0)
	for _, f := range v.Packs().Following(c.path) {
		growth += c.packing.Status(v, f).GetSaved()
	}
	if growth > 0 && uint64(growth) > room {
		return fmt.Errorf("%s needs %d MiB more as replicas, but the cluster has %d MiB: %w", c.path, growth>>20+1, room>>20, errFull)
	}
	return nil
}

// placesForShards fails if a volume would have too few failure domains for its shards.
func (l *Leader) placesForShards(v *fsm.View, stay []topology.Place) error {
	set := licensedSettings(v)
	for id := range v.IDs(fsm.Encoded) {
		if err := packing.CheckScheme(v.Policy(id, v.Node(id)), stay, set); err != nil {
			return fmt.Errorf("%s could not keep its attributes: %v: %w", v.Path(id), err, errTooFew)
		}
	}
	return nil
}

// countShardRemoval adds the shards of a server to the consequences of dropping all servers in ids.
func countShardRemoval(v *fsm.View, r *metapb.Removal, ids []uint32) {
	x := packing.ExposureOf(v, r.Id, ids, func(server uint32, _ fsm.ChunkKey) bool {
		return server != 0 && !v.Server(server).GetDropped()
	})
	r.Degraded, r.Lost = r.Degraded+x.Degraded, r.Lost+x.Lost
}
