package recovery

import (
	"context"
	"maps"
	"slices"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/rules"
)

// SurplusCheck says what is read before a chunk loses a surplus replica.
type SurplusCheck struct {
	Verify  []uint32 // servers whose replicas must match their checksums
	Compare []uint32 // servers whose replicas are compared by content
	Rate    uint64   // bytes per second on a busy server; 0: no limit
}

// isRedundant reports whether a replica that stays was found intact, and compared with the victim
// (R12verify). If not, that begins, and a later pass returns to the chunk.
func (m *mover) isRedundant(k fsm.ChunkKey, c *fsm.Chunk, victim uint32) bool {
	if m.leader.LeftOut().Has(rules.R12verify) {
		return true
	}
	leader, check := m.leader, m.surplusCheck(k, c, victim)
	state := m.surplus.state(checkID{key: k, version: c.Version, leaving: victim}, func(ctx context.Context) error { return leader.CheckSurplus(ctx, k, check) })
	if state == checkPending {
		m.checking[k] = true
	}
	return state == checkPassed
}

// resumeChecked returns to the chunks that wait for a check. Those that cannot continue are left to
// an early search, so that they do not hold up the others.
func (m *mover) resumeChecked() {
	soon := time.Now().Add(max(failedFor+tick, lookShare*m.spent))
	for _, k := range slices.Collect(maps.Keys(m.checking)) {
		delete(m.checking, k)
		if !m.chunk(k) && !m.checking[k] && soon.Before(m.nextLook) {
			m.nextLook = soon
		}
	}
}

func (m *mover) surplusCheck(k fsm.ChunkKey, c *fsm.Chunk, victim uint32) SurplusCheck {
	staying := slices.DeleteFunc(m.fleet.Staying(c.Insync), func(server uint32) bool { return server == victim })
	one := staying[int(k.Index)%len(staying)]
	switch {
	case len(m.starved[k]) > 0: // a write waits for this removal, so the replicas differ until then
		return SurplusCheck{Verify: []uint32{one}}
	case m.trims[k]: // a move or an earlier check has just read the chunk, and sets the pace
		return SurplusCheck{Verify: []uint32{one}, Compare: []uint32{one, victim}}
	}
	return SurplusCheck{Verify: staying, Compare: append(slices.Clip(staying), victim), Rate: m.set.VerifyRate}
}
