package leader

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"

	"pstorage/internal/english"
	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/internal/review"
	"pstorage/meta/internal/status"
	"pstorage/meta/metapb"
)

// clusterFull begins the obstacle of a cluster that has enough chunk servers, but no free space.
const clusterFull = "the pstorage cluster is full"

// placeable answers whether a volume could allocate a chunk now.
func (l *Leader) placeable(v *fsm.View, set config.Settings, in *metapb.PlacementQuery) (*metapb.Placement, error) {
	policy, err := plannedPolicy(v, in)
	if err != nil {
		return nil, err
	}
	if license := v.License(); license != nil {
		if err := license.AllowChunks(l.licensed.now(v), policy.ChunkSize); err != nil {
			return &metapb.Placement{Obstacle: fmt.Sprintf("%s: %v", clusterFull, err)}, nil
		}
	}
	fleet := l.sessions.Fleet(v, set).For(balance.Client)
	servers, domain := allocationCandidates(fleet.Candidates(), fleet.Reserve(), nil, policy, set.StrictFailureDomain)
	obstacle := placementObstacle(servers, domain, policy.Min, review.SpaceAdvice(v))
	if obstacle != "" && l.awaitsServersIn(v) {
		return nil, fmt.Errorf("some chunk servers have not reported to the new leader: %w", ErrNotYet)
	}
	return &metapb.Placement{Obstacle: obstacle}, nil
}

// plannedPolicy returns the policy of a volume that need not exist yet, nor its directory.
func plannedPolicy(v *fsm.View, in *metapb.PlacementQuery) (fsm.Policy, error) {
	f, err := v.Lookup(in.Path)
	for name := in.Path; errors.Is(err, fsm.ErrNotFound) && name != path.Dir(name); {
		name = path.Dir(name)
		f, err = v.Lookup(name)
	}
	if err != nil {
		return fsm.Policy{}, err
	}
	p, own := f.Policy, fsm.AttributesIn(in.Attributes)
	if own.GetNorm() != 0 {
		p.Norm, p.Min = own.Norm, own.Min
	}
	p.Domain, p.ChunkSize = cmp.Or(own.GetFailureDomain(), p.Domain), cmp.Or(own.GetChunkSize(), p.ChunkSize)
	return p, nil
}

// placementObstacle returns why servers cannot take the minimum of replicas, or "". Their tiers do
// not matter, because data overflows to other tiers. advice says how to get free space.
func placementObstacle(servers []placement.Candidate, domain string, minimum uint32, advice string) string {
	up := &status.Shortage{Domain: domain, Have: placement.Places(servers, domain)}
	full := func(c placement.Candidate) bool { return c.Free == 0 }
	withSpace := &status.Shortage{Domain: domain, Have: placement.Places(slices.DeleteFunc(servers, full), domain)}
	switch needs := "new data needs " + english.Count(minimum, "replica"); {
	case up.Have < int(minimum):
		return fmt.Sprintf("%s, but %s; %s", needs, up, up.Advice())
	case withSpace.Have == 0:
		return clusterFull + "; " + advice
	case withSpace.Have < int(minimum):
		return fmt.Sprintf("%s: %s, but %s with free space; %s", clusterFull, needs, withSpace, advice)
	}
	return ""
}
