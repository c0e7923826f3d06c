package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"pstorage/meta/metapb"
)

const (
	standbyServers = 2
	voteOutage     = 40 * time.Second // twice the time after which a standby takes a vote
)

// VoteFaults keep a metadata server down for so long that a standby may take its vote. They need a
// run with Standbys.
var VoteFaults = []Fault{
	{"a metadata server stays down", aMDS(func(s *Sim, r *rand.Rand, m *mds) {
		s.look()
		m.stop()
		within(r, voteOutage/2, voteOutage)
		s.must(m.start())
	})},
	{"a metadata server stays suspended", aMDS(func(s *Sim, r *rand.Rand, m *mds) { s.pauseMachine(r, m.name, voteOutage) })},
	{"a metadata server stays cut off", aMDS(func(s *Sim, r *rand.Rand, m *mds) { s.isolateMachine(r, m.name, voteOutage) })},
}

// checkVotes waits until three metadata servers vote, and all others are standbys. It counts the
// servers that have joined as standbys and now vote.
func (s *Sim) checkVotes() error {
	return s.await(healthTimeout, "three metadata servers vote", func() (found string) {
		err := s.ask(func(ctx context.Context, c metapb.MetaClient) error {
			st, err := c.Status(ctx, &metapb.StatusRequest{})
			states, promoted := map[metapb.Mds_State]int{}, 0
			for _, m := range st.GetMds() {
				states[m.State]++
				if m.Votes() && m.Id > metaServers && m.Id <= metaServers+standbyServers {
					promoted++
				}
			}
			if states[metapb.Mds_AVAIL] != metaServers || states[metapb.Mds_STANDBY] != standbyServers {
				found = fmt.Sprint(states)
			}
			s.promoted = promoted
			return err
		})
		if err != nil {
			return err.Error()
		}
		return found
	})
}
