package pack

import (
	"encoding/binary"
	"fmt"

	"pstorage/cs/chunk"
)

// maxPlanDecode is the most bytes that a Plan decodes. It needs K times as much memory for them.
const maxPlanDecode = 128 << 10

// degradedPlan is the part of a Plan that replaces the requests for missing shards.
type degradedPlan struct {
	index  *Index
	gaps   []gap
	checks []check
	bytes  int
	err    error
}

// gap is a request for a missing shard. The K requests from first on read the same pages of others.
type gap struct {
	Request
	first int
}

// check is a block that may have been decoded, and the place of its original checksum.
type check struct {
	number     uint32
	block, sum []byte
}

func (p *Plan) isMissing(shard int) bool { return p.Missing>>shard&1 != 0 }

func (p *Plan) addGap(x *Index, r Request) {
	d, needed := &p.degraded, x.Scheme.Data
	if d.bytes += len(r.Dst); d.bytes > maxPlanDecode {
		d.err = ErrTooLarge
		return
	}
	d.index, d.gaps = x, append(d.gaps, gap{r, len(p.Requests)})
	for i := 1; i < x.Scheme.Shards() && needed > 0; i++ {
		if shard := (r.Shard + i) % x.Scheme.Shards(); !p.isMissing(shard) {
			p.Requests, needed = append(p.Requests, Request{shard, r.Offset, p.stage(len(r.Dst))}), needed-1
		}
	}
	if needed > 0 {
		d.err = ErrUnreadable
	}
}

// addChecks reads the checksums of a run. No shard has verified what is decoded.
func (p *Plan) addChecks(x *Index, q request, run []placed) {
	sums := p.addRange(x, x.slots.checksumOffset(run[0].slot), x.slots.checksumOffset(run[len(run)-1].slot+1))
	for i, b := range run {
		p.degraded.checks = append(p.degraded.checks, check{b.block, q.block(b.block), sums[i*chunk.CodeSize:]})
	}
}

func (p *Plan) decode() error {
	for _, g := range p.degraded.gaps {
		scheme := p.degraded.index.Scheme
		units := make([][]byte, scheme.Shards())
		for _, r := range p.Requests[g.first:][:scheme.Data] {
			units[r.Shard] = r.Dst
		}
		if scheme.suspects(units) != nil {
			return errZeroParity
		}
		if err := scheme.reconstruct(units, g.Shard, g.Dst); err != nil {
			return err
		}
	}
	return nil
}

func (d *degradedPlan) verify() error {
	for _, c := range d.checks {
		if !chunk.Verify(d.index.Chunk, c.number, binary.LittleEndian.Uint32(c.sum), c.block) {
			return fmt.Errorf("block %d: %w", c.number, ErrMismatch)
		}
	}
	return nil
}

func (d *degradedPlan) reset() {
	clear(d.gaps)
	clear(d.checks)
	*d = degradedPlan{gaps: d.gaps[:0], checks: d.checks[:0]}
}
