package packing

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"pstorage/internal/fanout"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

// quietFor is how long a replica must be in the activity log without a write before the leader
// takes it out. A holder that has written the chunk does that sooner, and without reading it.
const quietFor = time.Minute

// quiet reports whether the members that are in the activity log have all been left there.
func (s *subject) quiet() bool {
	for _, state := range s.states {
		if !state.Clean && time.Duration(state.QuietSeconds)*time.Second < quietFor {
			return false
		}
	}
	return !s.clean
}

// compare takes the members out of the activity log if all are equal, so that the chunk can be
// packed (PackEqual). If they differ, a scrub looks for damage. An interrupted write is left to the
// next holder.
func (j *conversion) compare(ctx context.Context) error {
	s := j.chunk
	equal, err := j.equalDigests(ctx)
	if err != nil {
		return err
	}
	if j.shelved = !equal && !j.leader.LeftOut().Has(rules.PackEqual); j.shelved {
		return cmp.Or(j.leader.CheckEqual(ctx, j.key, s.version), errors.New("the layers of its replicas differ"))
	}
	for _, server := range s.members {
		if state := s.states[server]; !state.Clean {
			o := &packpb.Clean{Replica: s.replica(), Layers: j.sv.layers, QuietSince: state.QuietSince}
			if _, err := j.order(ctx, server, &packpb.Order{Order: &packpb.Order_Clean{Clean: o}}); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkSame fails unless all members have the content of the one that has written the pack
// (PackSame). It follows the writing, so that it also sees damage which the source took meanwhile.
func (j *conversion) checkSame(ctx context.Context) error {
	if len(j.chunk.members) == 1 {
		return nil
	}
	if equal, err := j.equalDigests(ctx); err == nil && equal {
		return nil
	}
	// The digests also differ after a write, or if reconciliation has left equal data in other layers.
	return j.leader.CheckEqual(ctx, j.key, j.chunk.version)
}

// equalDigests reports whether all members have the same blocks in each layer.
func (j *conversion) equalDigests(ctx context.Context) (bool, error) {
	s := j.chunk
	digests := make([][]byte, len(s.members))
	err := fanout.Run(len(digests), len(digests), func(i int) error {
		out, err := j.order(ctx, s.members[i], &packpb.Order{Order: &packpb.Order_Digest{Digest: &packpb.Digest{Replica: s.replica(), Layers: j.sv.layers}}})
		digests[i] = out.GetDigest()
		return err
	})
	differs := func(digest []byte) bool { return len(digest) == 0 || !bytes.Equal(digest, digests[0]) }
	return err == nil && !slices.ContainsFunc(digests, differs), err
}
