package cs

import (
	"context"
	"fmt"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
)

// unitBlocks is the size of the aligned units within which writes can be atomic.
const unitBlocks = store.MaxAtomic

// startCatchUp makes an unverified member equal to a sound one, and then sound (R6keep). It sends
// the Result when that is done.
func (a *attachment) startCatchUp(cmd uint64, m *metapb.CatchUp) {
	pull := m.GetPull()
	id, version := chunkOf(pull.GetChunk()), pull.GetChunk().GetVersion()
	p := &puller{a: a, cmd: cmd, urgent: true, inPlace: true, id: id, version: version, blocks: pull.GetBlocks(), limit: new(limiter)}
	err := a.s.pulls.start(a.ctx, id, version, func(ctx context.Context) {
		defer a.reportProgress(cmd, &p.done, &p.moved)()
		err := p.catchUp(ctx, pull, m.Unflushed)
		a.s.count.pulled.Add(p.moved.Load())
		if err != nil {
			a.fail(cmd, fmt.Errorf("chunk %v cannot catch up with chunk server %d: %w", id, pull.GetSource(), err))
			return
		}
		a.s.pulls.forget(id)
		a.s.merger.wanted()
		a.enqueue(&metapb.FromServer{Message: &metapb.FromServer_Result{Result: &metapb.Result{Id: cmd, MovedBytes: p.moved.Load()}}})
	})
	if err != nil {
		a.fail(cmd, err)
	}
}

// catchUp takes no slot, because the leader limits these commands together with the clearings.
func (p *puller) catchUp(ctx context.Context, m *metapb.Pull, unflushed uint32) error {
	defer p.a.s.throttle.prioritize()()
	release, err := p.connect(ctx, m)
	if err != nil {
		return err
	}
	defer release()
	if !p.a.s.cfg.LeftOut.Has(rules.R6compare) {
		if err := p.follow(ctx, m.Layers, p.catchUpRange); err != nil {
			return err
		}
	}
	source := &others{s: p.a.s, ctx: ctx, id: p.id, version: p.version, addrs: []string{m.SourceAddress}}
	defer source.release()
	return p.a.s.engine.FinishCatchUp(p.id, p.version, unflushed, source.block)
}

// catchUpRange copies the blocks of each unit from the first that differs to the last, so that the
// replica has all of an atomic write or nothing. The range begins with a unit.
func (p *puller) catchUpRange(ctx context.Context, first, n uint32) error {
	ours, theirs, err := p.tables(ctx, first, n)
	if err != nil {
		return err
	}
	for at := uint32(0); at < n; at += unitBlocks {
		end := min(at+unitBlocks, n)
		differ, err := p.differences(ctx, first+at, ours[at:end], theirs[at:end])
		if err != nil {
			return err
		}
		for from, to := range spans(differ, unitBlocks) {
			if err := p.fetch(ctx, first+at+uint32(from), uint32(to-from)); err != nil {
				return err
			}
			if err := p.receive(ctx); err != nil {
				return err
			}
		}
	}
	p.done.Add(uint64(n))
	return nil
}

// differences compares blocks with data by their content alone. Equal checksums prove nothing
// (R23), and neither do different ones, because a pack does not show its checksums.
func (p *puller) differences(ctx context.Context, first uint32, ours, theirs []uint32) ([]bool, error) {
	differ, bothHaveData := make([]bool, len(ours)), make([]bool, len(ours))
	for i := range ours {
		differ[i] = ours[i] != theirs[i]
		bothHaveData[i] = chunk.HasData(ours[i]) && chunk.HasData(theirs[i])
	}
	if !slices.Contains(bothHaveData, true) {
		return differ, nil
	}
	same, err := p.sameContent(ctx, first, uint32(len(ours)))
	if err != nil {
		return nil, err
	}
	for i := range differ {
		if bothHaveData[i] {
			differ[i] = !same[i]
		}
	}
	return differ, nil
}
