package cs

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"

	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/meta/metapb"
)

const (
	// maxVerify bounds the replicas that one command verifies.
	maxVerify = 1024
	// datesPage is the number of files in one report of verification dates.
	datesPage = 4096
)

var (
	errTooManyToVerify = fmt.Errorf("cannot verify more than %d replicas at once", maxVerify)
)

// notWhole is the number of bad blocks that could not be repaired, because no other replica has
// them.
type notWhole uint64

func (n notWhole) Error() string {
	return fmt.Sprintf("no other replica can repair the remaining corrupt blocks (%d)", uint64(n))
}

// scrubs runs the verifications of an attachment, one at a time.
type scrubs struct {
	turn  chan struct{} // semaphore of one, taken by the verification that runs
	wg    sync.WaitGroup
	limit limiter                // of all examinations together
	said  map[uint64]store.Dates // the dates reported last; used by the verification that runs
}

// take waits until no other verification runs; false: the attachment has ended. This is no mutex
// because the wait may be as long as a disk takes to be read, and must end with the attachment.
func (s *scrubs) take(ctx context.Context) bool {
	select {
	case s.turn <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// pass lets the next verification run.
func (s *scrubs) pass() { <-s.turn }

// scrubbed counts the results of verifications since the start.
type scrubbed struct {
	replicas, bytes, bad, repaired atomic.Uint64
}

func (c *scrubbed) add(v store.Verified) {
	c.replicas.Add(1)
	c.bytes.Add(v.Bytes)
	c.bad.Add(v.Bad)
	c.repaired.Add(v.Mended - min(v.Lost, v.Mended))
}

// scrub runs do when no other verification runs, and then reports the counters and dates of
// verification.
func (a *attachment) scrub(cmd uint64, rate uint64, do func(pace func(int) error) error) {
	a.scrubs.wg.Go(func() {
		var blocks, bytes atomic.Uint64
		defer a.reportProgress(cmd, &blocks, &bytes)()
		if !a.scrubs.take(a.ctx) {
			return // the attachment has ended, and the command with it
		}
		defer a.scrubs.pass()
		limit := limiter{rate: rate}
		err := do(func(n int) error {
			bytes.Add(uint64(n))
			return limit.wait(a.ctx, n)
		})
		a.sayDates()
		if err != nil {
			a.fail(cmd, err)
			return
		}
		a.result(cmd, []error{nil})
	})
}

// startVerify verifies replicas. It skips those that cannot be verified now.
func (a *attachment) startVerify(cmd uint64, m *metapb.Verify) {
	if len(m.Chunks)+int(m.Due) > maxVerify {
		a.fail(cmd, errTooManyToVerify)
		return
	}
	a.scrub(cmd, m.BytesPerSecond, func(pace func(int) error) error {
		var ids []chunk.ID
		for _, c := range m.Chunks {
			ids = append(ids, chunkOf(c))
		}
		for _, id := range append(ids, a.s.engine.NextToVerify(int(m.Due))...) {
			if _, err := a.verify(id, pace, nil); err != nil {
				if a.ctx.Err() != nil {
					return context.Cause(a.ctx)
				}
				a.s.log.Info("cannot verify the replica", "chunk", id, "error", err)
			}
		}
		return nil
	})
}

// startRepair replaces the bad blocks of a replica by good ones from other replicas.
func (a *attachment) startRepair(cmd uint64, m *metapb.Mend) {
	id, version := chunkOf(m.Chunk), m.Chunk.GetVersion()
	a.scrub(cmd, m.BytesPerSecond, func(pace func(int) error) error {
		o := &others{s: a.s, ctx: a.ctx, id: id, version: a.s.versionOf(id, version), addrs: m.Others}
		defer o.release()
		how := &store.Mending{Member: o.block, Lose: m.Lose, Version: version}
		for _, addr := range m.Former {
			f := &formerMember{others{s: a.s, ctx: a.ctx, id: id}, addr}
			defer f.release()
			how.Member, how.Former = f.orCurrent(how.Member), append(how.Former, f.block)
		}
		v, err := a.verify(id, pace, how)
		if err == nil && v.Mended != v.Bad {
			err = notWhole(v.Bad - v.Mended)
		}
		if err == nil {
			a.s.forgetReports(id)
			a.s.log.Info("corrupt replica repaired", "chunk", id, "blocks", v.Mended, "lost", v.Lost)
		}
		return err
	})
}

func (a *attachment) verify(id chunk.ID, pace func(int) error, how *store.Mending) (store.Verified, error) {
	v, err := a.s.engine.Verify(id, pace, how)
	if err == nil || v.Bad > 0 { // a bad replica is reported at once, so it may be dropped before all of it was read
		a.s.count.scrubbed.add(v)
	}
	if v.Bad > 0 {
		a.s.log.Warn("replica has corrupt blocks", "chunk", id, "bad", v.Bad, "repaired", v.Mended)
	}
	return v, err
}

// sayDates reports the counters, and the dates of the files for which they have changed.
func (a *attachment) sayDates() {
	dates := a.s.engine.Dates()
	pages := []*metapb.Scrubbed{{Total: a.s.scrubbing(dates)}}
	add := func(file uint64, d store.Dates) {
		page := pages[len(pages)-1]
		if len(page.Files) == datesPage {
			page = &metapb.Scrubbed{Total: pages[0].Total}
			pages = append(pages, page)
		}
		page.Files = append(page.Files, &metapb.FileDates{File: file, OldestUnix: d.Oldest, Never: d.Never})
	}
	for file, d := range dates {
		if said, ok := a.scrubs.said[file]; !ok || said != d {
			add(file, d)
		}
	}
	for file := range maps.Keys(a.scrubs.said) {
		if _, here := dates[file]; !here {
			add(file, store.Dates{})
		}
	}
	a.scrubs.said = dates
	for _, page := range pages {
		a.enqueue(&metapb.FromServer{Message: &metapb.FromServer_Scrubbed{Scrubbed: page}})
	}
}

// scrubbing returns the totals of the server's verifications.
func (s *Server) scrubbing(dates map[uint64]store.Dates) *metapb.Scrubbing {
	n := &s.count.scrubbed
	out := &metapb.Scrubbing{Replicas: n.replicas.Load(), Bytes: n.bytes.Load(), Bad: n.bad.Load(), Mended: n.repaired.Load()}
	for _, d := range dates {
		out.Never += d.Never
		if d.Oldest != 0 && (out.OldestUnix == 0 || d.Oldest < out.OldestUnix) {
			out.OldestUnix = d.Oldest
		}
	}
	return out
}

// quarantine marks the replicas that the metadata servers know to be corrupt. A client may have
// found the damage, of which the store has not been notified.
func (a *attachment) quarantine(chunks []*metapb.ChunkAt) {
	for _, c := range chunks {
		storeapi.HistoryOf(a.s.engine, chunkOf(c)).Forget() // it was dropped while online, so it may have failed a read
		if !c.Corrupt {
			continue
		}
		if err := a.s.engine.Quarantine(chunkOf(c)); err != nil {
			a.s.log.Warn("cannot mark the replica as corrupt", "chunk", chunkOf(c), "error", err)
		}
		a.s.progress.step()
	}
}
