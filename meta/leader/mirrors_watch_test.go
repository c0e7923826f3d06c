package leader

import (
	"testing"

	"pstorage/meta/mirrorpb"
)

func TestAMirrorLagsAfterTwoIntervalsAndAMargin(t *testing.T) {
	const taken = 10_000
	m := &mirrorpb.Mirror{Role: mirrorpb.Role_PRIMARY, Settings: &mirrorpb.Settings{Interval: 60}, Base: &mirrorpb.Point{Taken: taken, Revision: 1}}
	for _, c := range []struct {
		age         int64
		due, behind bool
	}{{0, false, false}, {59, false, false}, {60, true, false}, {420, true, false}, {421, true, true}, {-3600, true, false}} {
		if due, behind := m.NeedsPoint(taken+c.age), lags(m, taken+c.age); due != c.due || behind != c.behind {
			t.Errorf("after %d s: due %v, lagging %v", c.age, due, behind)
		}
	}
	if m.Role = mirrorpb.Role_DEMOTED; lags(m, 2*taken) {
		t.Error("a demoted site lags although its peer has everything")
	}
}
