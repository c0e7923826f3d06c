package packing

import (
	"context"
	"errors"
	"slices"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/packpb"
)

// A damaged shard can get more bad blocks without any change in its state, so a verdict expires. It
// lasts verdictShare for each pack that has one, which bounds the load, and at least minVerdict.
const (
	minVerdict   = time.Minute
	verdictShare = 10 * time.Second
)

// verdict says whether a pack that could not be repaired is readable. It affects only the status.
type verdict struct {
	unreadable bool
	needs      []need // of the shards, when the pack was verified
	expires    time.Time
}

func (k *keeper) verdictOn(pack uint64) verdict {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.failed[pack]
}

// diagnose records what the result of a repair means for readers. A repair that fails for another
// reason than lost data, such as a lack of space, proves nothing. The pack is then verified if the
// states of its shards cannot tell either. It counts as unreadable unless that succeeds.
func (k *keeper) diagnose(r repair, result error, verify func() error) {
	last, next := k.verdictOn(r.pack), verdict{unreadable: errors.Is(result, errLost)}
	if result != nil && !next.unreadable && r.patchy && r.spare < 0 {
		if slices.Equal(last.needs, r.needs) && time.Now().Before(last.expires) {
			return
		}
		err := verify()
		if err != nil && !last.unreadable && !errors.Is(err, context.Canceled) {
			k.log.Info("cannot read a pack with damaged shards", "pack", r.pack, "error", err)
		}
		next = verdict{unreadable: err != nil, needs: r.needs}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if !next.unreadable && next.needs == nil {
		delete(k.failed, r.pack)
		return
	}
	next.expires = time.Now().Add(max(minVerdict, time.Duration(len(k.failed))*verdictShare))
	k.failed[r.pack] = next
}

// verify has the server of the damaged shard read all blocks of a pack. The order is a rebuild
// without a target, which a server below 0.5 refuses.
func (k *keeper) verify(ctx context.Context, r repair) error {
	var from *packpb.Located
	err := k.leader.View(func(v *fsm.View) error {
		p := v.Packs().Get(r.pack)
		if p == nil {
			return fsm.ErrNotFound
		}
		from = locate(v, p)
		return nil
	})
	if err == nil {
		_, err = k.order(ctx, from.Pack.Shards[r.number].Server, &packpb.Order{Order: &packpb.Order_Rebuild{Rebuild: &packpb.Rebuild{From: from}}})
	}
	return err
}
