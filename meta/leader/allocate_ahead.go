package leader

import (
	"pstorage/meta/fsm"
	"pstorage/meta/placement"
)

// addAhead adds chunks that the client expects to write soon. They are optional, so the leader
// creates them only as far as all of their replicas would fit when full, and only while the license
// has capacity to spare.
func (a *allocation) addAhead(ahead []uint32) error {
	if len(ahead) == 0 {
		return nil
	}
	set, policy := a.leader.Settings(), a.file.Policy
	all, _ := a.leader.sessions.Candidates(set)
	_, domain := placement.Replicas(all, policy, set.StrictFailureDomain)
	fit := placement.Room(all, domain, int(max(policy.Norm, 1))) / policy.ChunkSize
	return a.leader.View(func(v *fsm.View) error {
		absent, err := a.absent(v, ahead)
		if err != nil {
			return err
		}
		absent = absent[:min(uint64(len(absent)), fit)]
		if a.leader.licensed.admitSpare(v, uint64(len(absent))*policy.ChunkSize) {
			a.add(absent)
		}
		return nil
	})
}
