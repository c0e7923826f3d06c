package leader

import (
	"context"

	"pstorage/meta/chunks/recovery"
	"pstorage/meta/fsm"
)

// CheckEqual implements packing.Leader.
func (h packHost) CheckEqual(ctx context.Context, k fsm.ChunkKey, version uint64) error {
	return h.scrubs.Guard().CheckEqual(ctx, k, version, h.Settings().VerifyRate)
}

// CheckSurplus implements recovery.Leader.
func (l *Leader) CheckSurplus(ctx context.Context, k fsm.ChunkKey, c recovery.SurplusCheck) error {
	return l.scrubs.Guard().CheckSome(ctx, k, c.Verify, c.Compare, c.Rate)
}
