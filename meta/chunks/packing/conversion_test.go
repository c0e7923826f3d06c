package packing

import (
	"errors"
	"testing"
)

func TestASalvageWaitsUntilItsPackCanBeKept(t *testing.T) {
	for _, c := range []struct {
		lost, mayKeep bool
		want          error
	}{{true, false, errSalvageWaits}, {true, true, nil}, {false, false, nil}} {
		s := &subject{facts: packedChunk(fourPlusTwo, 4*mib, mib), mayKeep: c.mayKeep}
		if err := newConverter(nil, func(uint64) bool { return c.lost }).checkUnpack(s, nil); !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
