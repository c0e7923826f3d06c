package packer

import (
	"context"
	"fmt"
	"hash/crc32"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/pack"
	"pstorage/cs/store"
	"pstorage/meta/packpb"
)

const (
	// samples is how many blocks are compressed to estimate the effect on a chunk.
	samples = 48

	measuredSize    = 32 << 20
	measurementSize = 256
)

// measurement is the space that a replica takes. It stays valid while the replica is clean.
type measurement struct {
	of         subject
	at         time.Time
	own, live  uint64
	compressed uint32
	intact     uint32 // blocks before the first lost one
}

// subject is everything on which a measurement depends, and that a write does not change first.
type subject struct {
	state    store.PackState
	version  uint64
	gone     uint32 // digest of the layers that are gone
	compress bool
}

// survey leaves a replica unusable if it cannot be measured.
func (p *Packer) survey(ctx context.Context, o *packpb.Survey) (states []*packpb.ReplicaState) {
	for _, r := range o.Replicas {
		state, err := p.engine.Packing().Unseal(chunkOf(r), r.Version)
		out := &packpb.ReplicaState{Usable: true, Pack: state.Pack.ID, Clean: state.Clean, Empty: state.Empty}
		if err == nil && o.Discarded != 0 { // a server that got the replica later has not been told
			err = p.engine.MarkDiscarded(r.File, o.Discarded)
		}
		if err == nil && !state.Clean {
			err = p.watch(r, out)
		}
		if err == nil && len(o.Layers) > 0 {
			err = p.addMeasurement(ctx, o, r, state, out)
		}
		if err != nil {
			out.Reset()
		}
		states = append(states, out)
	}
	return states
}

func (p *Packer) addMeasurement(ctx context.Context, o *packpb.Survey, r *packpb.Replica, state store.PackState, out *packpb.ReplicaState) error {
	id := chunkOf(r)
	layers, err := p.standing(id.File, o.Layers)
	if err != nil {
		return err
	}
	of := subject{state, r.Version, crc32.ChecksumIEEE(fmt.Append(nil, p.engine.Gone(id.File))), o.Compress}
	m, known := p.measured.Get(id)
	if !known || m.of != of || !state.Clean {
		m = &measurement{of: of, at: time.Now(), intact: state.Blocks}
		if err := p.measure(ctx, id, layers, m); err != nil {
			return err
		}
		p.measured.Put(id, m, measurementSize)
	}
	out.Own, out.Live, out.Compressed, out.IdleSeconds = m.own, m.live, m.compressed, uint64(time.Since(m.at).Seconds())
	out.IntactBlocks = m.intact
	return nil
}

// located is a block in a layer.
type located struct {
	span  pack.Span
	block uint32
}

func (p *Packer) measure(ctx context.Context, id chunk.ID, layers []uint32, m *measurement) error {
	content, err := p.content(ctx, id, m.of.version, m.of.state)
	if err != nil {
		return err
	}
	codes, lowest := make([]uint32, m.of.state.Blocks), uint32(0)
	sample := sampler{every: 1}
	for _, layer := range layers {
		span := pack.Span{Lowest: lowest, Highest: layer}
		clear(codes)
		for i, source := range content {
			if err := source.Fill(ctx, span, 0, codes, nil); err != nil {
				return err
			}
			if i == 0 {
				m.own += dataBytes(codes)
			}
		}
		for block, code := range codes {
			if chunk.HasData(code) {
				sample.add(located{span, uint32(block)})
			} else if code == chunk.Lost {
				m.intact = min(m.intact, uint32(block))
			}
		}
		m.live, lowest = m.live+dataBytes(codes), layer+1
	}
	if m.of.compress && m.of.state.Clean {
		m.compressed, err = sample.compress(ctx, content)
	}
	return err
}

func dataBytes(codes []uint32) (bytes uint64) {
	for _, code := range codes {
		if chunk.HasData(code) {
			bytes += chunk.BlockSize
		}
	}
	return bytes
}

// sampler keeps evenly spaced blocks of a sequence of unknown length.
type sampler struct {
	blocks      []located
	every, seen int
}

func (s *sampler) add(b located) {
	if s.seen++; s.seen%s.every != 0 {
		return
	}
	if s.blocks = append(s.blocks, b); len(s.blocks) < samples {
		return
	}
	for i := range samples / 2 {
		s.blocks[i] = s.blocks[2*i+1]
	}
	s.blocks, s.every = s.blocks[:samples/2], 2*s.every+1 // odd, so that it does not follow a pattern of pages
}

// compress returns the thousandths of their size that the blocks keep in a pack.
func (s *sampler) compress(ctx context.Context, from pack.Source) (uint32, error) {
	data, size := make([]byte, chunk.BlockSize), 0
	for _, b := range s.blocks {
		if err := from.Fill(ctx, b.span, b.block, []uint32{chunk.Absent}, data); err != nil {
			return 0, err
		}
		size += pack.CompressedSize(data)
	}
	return uint32(max(1, size*1000/max(1, len(s.blocks)*chunk.BlockSize))), nil
}
