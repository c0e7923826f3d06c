package packer

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/pack"
	"pstorage/meta/packpb"
)

// digestStep is how many blocks are read at once.
const digestStep = 256

func (p *Packer) watch(r *packpb.Replica, out *packpb.ReplicaState) error {
	quiet, err := p.engine.Packing().Watch(chunkOf(r), r.Version)
	out.QuietSince, out.QuietSeconds = quiet.UnixNano(), uint64(max(0, time.Since(quiet).Seconds()))
	return err
}

// digest hashes the blocks of each layer, whether they are in the replica or in its pack.
func (p *Packer) digest(ctx context.Context, o *packpb.Digest, pace Pace) ([]byte, error) {
	id, version := chunkOf(o.Replica), o.Replica.GetVersion()
	layers, err := p.standing(id.File, o.Layers)
	if err != nil {
		return nil, err
	}
	state, err := p.engine.Packing().State(id, version)
	if err != nil {
		return nil, err
	}
	content, err := p.content(ctx, id, version, state)
	if err != nil {
		return nil, err
	}
	sum, data, lowest := sha256.New(), make([]byte, digestStep*chunk.BlockSize), uint32(0)
	for _, layer := range layers {
		fmt.Fprintln(sum, "layer", layer)
		for first := uint32(0); first < state.Blocks; first += digestStep {
			codes := make([]uint32, min(digestStep, state.Blocks-first))
			if err := content.Fill(ctx, pack.Span{Lowest: lowest, Highest: layer}, first, codes, data[:len(codes)*chunk.BlockSize]); err != nil {
				return nil, err
			}
			if err := pace(int(dataBytes(codes))); err != nil {
				return nil, err
			}
			for i, code := range codes {
				if chunk.HasData(code) {
					sum.Write([]byte{0xff})
					sum.Write(data[i*chunk.BlockSize:][:chunk.BlockSize])
				} else {
					sum.Write([]byte{byte(code)})
				}
			}
		}
		lowest = layer + 1
	}
	return sum.Sum(nil), nil
}

func (p *Packer) clean(o *packpb.Clean) error {
	id := chunkOf(o.Replica)
	if _, err := p.standing(id.File, o.Layers); err != nil {
		return err
	}
	return p.engine.Packing().Clean(id, o.Replica.GetVersion(), time.Unix(0, o.QuietSince), slices.Max(o.Layers))
}
