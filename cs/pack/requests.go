package pack

import (
	"cmp"
	"fmt"
	"slices"

	"pstorage/cs/chunk"
)

// Request is a read of whole pages of one shard.
type Request struct {
	Shard  int
	Offset int64
	Dst    []byte
}

// Plan is a read for a caller that sends the requests itself, and uses a Reader if one fails. It
// can be reused, and then allocates nothing unless it decodes.
type Plan struct {
	// Missing has a bit for each shard that is not to be read. Reset keeps it.
	Missing  uint32
	Requests []Request

	blocks     []placed
	staging    []byte // for the pages of compressed blocks, and for decoding
	compressed []staged
	degraded   degradedPlan
}

// staged is a block whose slot is read into the staging buffer.
type staged struct{ block, slot []byte }

// Prepare is Reader.Read up to the requests. data must not be nil.
func (p *Plan) Prepare(x *Index, span Span, first uint32, codes []uint32, data []byte) error {
	p.Reset()
	if err := x.lookup(span, first, codes, func(b placed) { p.blocks = append(p.blocks, b) }); err != nil {
		return err
	}
	slices.SortFunc(p.blocks, func(a, b placed) int { return cmp.Compare(a.slot, b.slot) })
	q := request{first: first, data: data}
	for rest := p.blocks; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n] == (placed{rest[0].block + uint32(n), rest[0].slot + uint32(n)}) {
			n++
		}
		before := len(p.degraded.gaps)
		if p.addRun(x, q, rest[:n]); len(p.degraded.gaps) > before {
			p.addChecks(x, q, rest[:n])
		}
		rest = rest[n:]
	}
	return p.degraded.err
}

// addRun adds blocks that follow each other both in the chunk and in the stream.
func (p *Plan) addRun(x *Index, q request, run []placed) {
	start := x.slots.offset(run[0].slot)
	if x.slots.sizes == nil {
		p.addPages(x, start, q.data[int(run[0].block-q.first)*chunk.BlockSize:][:len(run)*chunk.BlockSize])
		return
	}
	pages := p.addRange(x, start, x.slots.offset(run[len(run)-1].slot+1))
	for _, b := range run {
		n := x.slots.size(b.slot)
		p.compressed, pages = append(p.compressed, staged{q.block(b.block), pages[:n]}), pages[n:]
	}
}

// addRange adds any part of the stream, and returns where it will be.
func (p *Plan) addRange(x *Index, start, end int64) []byte {
	aligned := start - start%pageSize
	pages := p.stage(int(roundUp(end, pageSize) - aligned))
	p.addPages(x, aligned, pages)
	return pages[start-aligned:]
}

func (p *Plan) stage(size int) []byte {
	if cap(p.staging)-len(p.staging) < size {
		p.staging = make([]byte, 0, max(size, 2*cap(p.staging))) // earlier requests keep the old buffer
	}
	p.staging = p.staging[:len(p.staging)+size]
	return p.staging[len(p.staging)-size:]
}

func (p *Plan) addPages(x *Index, at int64, dst []byte) {
	for layout := x.layout(); len(dst) > 0; {
		shard, offset, rest := layout.locate(at)
		n := min(rest, int64(len(dst)))
		if r := (Request{shard, offset, dst[:n]}); p.isMissing(shard) {
			p.addGap(x, r)
		} else {
			p.Requests = append(p.Requests, r)
		}
		dst, at = dst[n:], at+n
	}
}

// Compressed returns the number of blocks that Finish has to expand.
func (p *Plan) Compressed() int { return len(p.compressed) }

// Finish completes the data, after all requests have succeeded.
func (p *Plan) Finish() error {
	if err := p.decode(); err != nil {
		return err
	}
	for _, c := range p.compressed {
		if err := expand(c.block, c.slot); err != nil {
			return fmt.Errorf("a compressed block: %w", err)
		}
	}
	return p.degraded.verify()
}

// Reset drops the plan's references to the caller's data.
func (p *Plan) Reset() {
	clear(p.Requests)
	clear(p.compressed)
	p.degraded.reset()
	p.Requests, p.blocks, p.staging, p.compressed = p.Requests[:0], p.blocks[:0], p.staging[:0], p.compressed[:0]
}
