package admin

import (
	"testing"

	"pstorage/meta/packpb"
)

func TestTheSpaceOfAVolumeIsNetOfItsPacks(t *testing.T) {
	shards := &packpb.Usage{Stored: 150}
	for _, c := range []struct {
		replicated int64
		packs      *packpb.Status
		want       int64
	}{
		{300, nil, 300},
		{330, &packpb.Status{Usage: shards, Saved: 150}, 180},
		{30, &packpb.Status{Usage: shards, Saved: -120}, 150},
		{30, &packpb.Status{Usage: shards, Saved: 150}, 150}, // the leader has not noticed a discard yet
	} {
		if space, saved := rawSpace(c.replicated, c.packs); space != c.want || space+saved != c.replicated {
			t.Errorf("%+v: %d, with %d saved", c, space, saved)
		}
	}
}
