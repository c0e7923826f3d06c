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
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// GetPack says where the shards of a pack are. A chunk server declares a block lost because of the
// answer, so that must be current.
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

// RecoverPacked starts to replace the lost blocks of a volume by those of its stranded packs.
func (l *Leader) RecoverPacked(ctx context.Context, in *packpb.RecoverRequest) (*metapb.FileInfo, error) {
	if err := l.packing.Recover(ctx, in.Path); err != nil {
		return nil, Status(err)
	}
	return l.Lookup(ctx, &metapb.LookupRequest{Path: in.Path})
}

// Converting reports whether a chunk is being packed or unpacked.
func (l *Leader) Converting(k fsm.ChunkKey) bool { return l.packing.Converting(k) }

// packHost implements packing.Leader.
type packHost struct{ *Leader }

func (p packHost) Barrier(ctx context.Context) error { return p.consensus.Barrier(ctx) }

func (p packHost) UsableReplicas(v *fsm.View, file uint64) uint32 {
	a, policy := p.monitor.Degradations(v)[file], v.Policy(file, v.Node(file))
	switch n := a.On(v.CountsOf(file)); {
	case a.Lost() > 0:
		return 0
	case n.Unwritable > 0:
		return 1
	case n.Degraded > 0:
		return policy.Min
	}
	return policy.Norm
}

// encodingCheck refuses attributes for a path that the cluster cannot follow.
type encodingCheck struct {
	*Leader
	path      string // need not exist
	set       *metapb.Attributes
	inherit   []string
	recursive bool // the nodes below will get the same change
}

// run returns a gRPC status. A change of the replicas alone is never infeasible, because it may be
// what unblocks writes after servers have failed.
func (c encodingCheck) run(level packpb.Check) error {
	if level == packpb.Check_UNCHECKED {
		return nil
	}
	if c.changesEncoding() || c.changes("compression", c.set.GetCompression() != "") || c.changes("failure-domain", c.set.GetFailureDomain() != "") {
		if err := c.feasible(); err != nil {
			return Status(err)
		}
	}
	if level != packpb.Check_SAFE || !c.changesEncoding() && !c.changesReplicas() {
		return nil
	}
	reason := ""
	if err := c.View(func(v *fsm.View) error { reason = c.weakness(v); return nil }); err != nil || reason == "" {
		return Status(err)
	}
	weaker, err := status.New(codes.InvalidArgument, reason).WithDetails(&packpb.Weaker{})
	return cmp.Or(err, weaker.Err())
}

func (c encodingCheck) changes(name string, isSet bool) bool {
	return isSet || slices.Contains(c.inherit, name)
}

func (c encodingCheck) changesEncoding() bool {
	return c.changes("encoding", c.set.GetEncoding() != "")
}

func (c encodingCheck) changesReplicas() bool {
	return c.changes("replicas", c.set.GetReplicasNorm() != 0)
}

// weakness describes an encoding, of the path or below it, that would survive fewer failures than
// the replicas because of the request. It is empty if there is none.
func (c encodingCheck) weakness(v *fsm.View) string {
	before, _ := v.PolicyAfter(c.path, nil, nil)
	after, err := v.PolicyAfter(c.path, fsm.AttributesIn(c.set), c.inherit)
	if err != nil {
		return "" // the state machine explains that
	}
	if reason := weakening(before, after, ""); reason != "" {
		return reason
	}
	top, err := v.Lookup(c.path)
	if err != nil || !top.Node.Directory {
		return ""
	}
	for _, set := range []fsm.Set{fsm.Encoded, fsm.Attributed} { // all other nodes follow one of these, or the path
		for id := range v.IDs(set) {
			now := v.Policy(id, v.Node(id))
			if next := c.policyBelow(v, id, top.ID, now, after); weakening(now, next, "") != "" {
				return weakening(now, next, " of "+v.Path(id)[1:])
			}
		}
	}
	return ""
}

// policyBelow returns the policy p of a node with the replicas and the encoding that it will have
// once the directory top has the policy after.
func (c encodingCheck) policyBelow(v *fsm.View, id, top uint64, p, after fsm.Policy) fsm.Policy {
	ownReplicas, ownEncoding := false, false
	for id != top {
		n := v.Node(id)
		if n == nil || n.Trash != nil || n.ReplacedBy != 0 {
			return p
		}
		ownReplicas, ownEncoding, id = ownReplicas || n.Own.GetNorm() != 0, ownEncoding || n.Own.GetEncoding() != "", n.Parent
	}
	if !ownReplicas || c.recursive && c.changesReplicas() {
		p.Norm, p.Added = after.Norm, after.Added
	}
	if !ownEncoding || c.recursive && c.changesEncoding() {
		p.Encoding = after.Encoding
	}
	return p
}

// weakening describes a new encoding, or an old one with more replicas, that survives fewer
// failures than the replicas. It is empty for any other change. owner follows the encoding's name.
func weakening(before, after fsm.Policy, owner string) string {
	scheme, failures := after.Scheme(), int(after.Requested())-1
	if scheme.Data == 0 || scheme.Parity >= failures || after.Encoding == before.Encoding && after.Requested() <= before.Requested() {
		return ""
	}
	return fmt.Sprintf("encoding %v%s survives only %s, while %d replicas survive %d", scheme, owner,
		english.Count(scheme.Parity, "failure"), after.Requested(), failures)
}

// feasible fails if the cluster lacks the failure domains or the space for the path's new policy.
func (c encodingCheck) feasible() error {
	set := c.Settings()
	return c.View(func(v *fsm.View) error {
		policy, err := v.PolicyAfter(c.path, fsm.AttributesIn(c.set), c.inherit)
		if err != nil {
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
		if reason := packing.Unfit(policy, places, "in all", set); reason != "" {
			return fmt.Errorf("%s: %w", reason, fsm.ErrInvalid)
		}
		if policy.Scheme() != (packpb.Scheme{}) || !spaceKnown {
			return nil
		}
		all := slices.Concat(fleet.Candidates(), fleet.Reserve())
		replicas, domain := placement.Replicas(all, policy, set.StrictFailureDomain)
		return c.roomToUnpack(v, placement.Room(all, domain, replicas)*uint64(replicas))
	})
}

// roomToUnpack fails if the volumes that follow the path's attributes would not fit as replicas,
// beside those that are being unpacked already. Unpacking would stop when the disks are full.
func (c encodingCheck) roomToUnpack(v *fsm.View, room uint64) error {
	growth := int64(0)
	for _, file := range v.Packs().Following(c.path) {
		if v.Policy(file, v.Node(file)).Scheme() != (packpb.Scheme{}) {
			growth += c.packing.Saved(v, file)
		}
	}
	room -= min(room, c.packing.Unpacking(v))
	if growth > 0 && uint64(growth) > room {
		return status.Errorf(codes.FailedPrecondition, "%s needs %d MiB more as replicas, but only %d MiB are left; free space or add disks",
			c.path, growth>>20+1, room>>20)
	}
	return nil
}

// placesForShards fails if a volume would have too few failure domains for its shards.
func (l *Leader) placesForShards(v *fsm.View, stay []topology.Place) error {
	set := licensedSettings(v)
	for id := range v.IDs(fsm.Encoded) {
		if reason := packing.Unfit(v.Policy(id, v.Node(id)), stay, "after the removal", set); reason != "" {
			return fmt.Errorf("%w: %s could not keep its attributes: %s; %s", errShort, v.Path(id), reason, shardAdvice(v.Node(id)))
		}
	}
	return nil
}

// shardAdvice says how a node can stop needing the failure domains of its encoding.
func shardAdvice(n *fsmpb.Node) string {
	switch {
	case n.Trash != nil:
		return "purge it from the trash first"
	case n.Deleted != 0:
		return "flatten or delete its clones first"
	}
	return "choose a smaller scheme first"
}

// countShardRemoval adds the shards of a server to the consequences of dropping all servers in ids.
func countShardRemoval(v *fsm.View, live *sessions.Registry, r *metapb.Removal, ids []uint32) {
	x := packing.ExposureOf(v, r.Id, ids, func(server uint32, k fsm.ChunkKey) bool {
		return server != 0 && !v.Server(server).GetDropped() && !live.KnownBad(server, k)
	})
	r.Degraded, r.Lost = r.Degraded+x.Degraded, r.Lost+x.Lost
}
