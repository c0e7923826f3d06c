package packing

import (
	"bytes"
	"context"
	"errors"
	"time"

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
// packed (PackEqual). If they differ, that is left to the next holder, or to a scrub.
func (j *conversion) compare(ctx context.Context) error {
	s := j.chunk
	var first []byte
	for _, server := range s.members {
		out, err := j.order(ctx, server, &packpb.Order{Order: &packpb.Order_Digest{Digest: &packpb.Digest{Replica: s.replica(), Layers: j.sv.layers}}})
		if err != nil {
			return err
		}
		if first == nil {
			first = out.GetDigest()
		}
		equal := len(first) > 0 && bytes.Equal(first, out.GetDigest())
		if j.shelved = !equal && !j.leader.LeftOut().Has(rules.PackEqual); j.shelved {
			return errors.New("its replicas differ; a write may have been interrupted")
		}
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
