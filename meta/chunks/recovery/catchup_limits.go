package recovery

import (
	"context"
	"errors"
	"slices"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// A catch-up has no limit while no client waits for it. Otherwise its member is given up after one
// of these times.
const (
	// surplusTimeout applies once the chunk has enough other copies.
	surplusTimeout = 2 * tick
	// flushTimeout applies to a member that holds up the flushes of an open volume.
	flushTimeout = 10 * time.Second
	// catchUpTimeout applies to one catch-up, without the wait for its turn.
	catchUpTimeout = 20 * time.Second
)

var errClientsWait = errors.New("clients have waited too long for it")

// askToAllowFlushes lets flushes pass the followers that have lost no write, and finds those that
// still hold flushes up (R9early). The others must be synced first, so they get a separate order.
func (e *Engine) askToAllowFlushes(ctx context.Context, all []*follower) {
	type group struct {
		server    uint32
		lostPower bool
	}
	groups := map[group][]*follower{}
	for _, f := range all {
		g := group{f.ID, f.lostPower}
		groups[g] = append(groups[g], f)
	}
	for _, some := range groups {
		e.work.Go(func() { askToAllowFlush(ctx, some) })
	}
}

func askToAllowFlush(ctx context.Context, sameServer []*follower) {
	order := &metapb.AllowFlush{}
	for _, f := range sameServer {
		order.Intact = append(order.Intact, &metapb.ChunkAt{File: f.chunk.key.File, Index: f.chunk.key.Index})
	}
	r, _ := sameServer[0].Do(ctx, &metapb.Command{Command: &metapb.Command_AllowFlush{AllowFlush: order}}, clearStall)
	errs := r.GetErrors()
	for i, f := range sameServer {
		f.blocksFlush.Store(i >= len(errs) || errs[i] != "")
	}
}

// limitCatchUps stops the catch-ups of a batch that clients have waited too long for, until done is
// closed.
func (e *Engine) limitCatchUps(done <-chan struct{}, batch []*catchUp) {
	began := time.Now()
	retry.Every(done, tick, nil, func() {
		batch = slices.DeleteFunc(batch, func(u *catchUp) bool { return u.running.Load() == 0 })
		awaited := map[fsm.ChunkKey]bool{}
		for _, k := range e.awaited.list() {
			awaited[k] = true
		}
		var open map[uint64]bool
		if time.Since(began) >= flushTimeout {
			open = e.openFiles(batch)
		}
		for _, u := range batch {
			u.limit(awaited[u.key], open[u.key.File])
		}
	})
}

// limit is called once in a tick. flushIsLate says that flushes may have waited for flushTimeout.
func (u *catchUp) limit(awaited, flushIsLate bool) {
	if awaited && u.missing.Load() <= 0 {
		u.waited += tick
	}
	for _, f := range u.followers {
		began := f.began.Load()
		slow := awaited && began != nil && time.Since(*began) >= catchUpTimeout
		if slow || u.waited >= surplusTimeout || flushIsLate && f.blocksFlush.Load() {
			f.stop(errClientsWait)
		}
	}
}

// openFiles returns which of the chunks' files have a holder.
func (e *Engine) openFiles(batch []*catchUp) map[uint64]bool {
	open := map[uint64]bool{}
	_ = e.leader.View(func(v *fsm.View) error { // the next tick asks again
		for _, u := range batch {
			if _, known := open[u.key.File]; !known {
				n := v.Node(u.key.File)
				open[u.key.File] = n.GetHolder() != nil && !e.leader.LeaseOver(u.key.File, n)
			}
		}
		return nil
	})
	return open
}
