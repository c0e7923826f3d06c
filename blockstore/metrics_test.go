package blockstore

import (
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
)

func TestOpenVolumesOfOneNameShareTheirSeries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, other := newCluster(1, testSize, 1, 1), newCluster(1, testSize, 1, 1)
		deleted, current := one.open(t, OpenOptions{}), other.open(t, OpenOptions{})
		defer one.end(deleted)
		defer other.end(current)
		deleted.metrics.errors.Add(2)
		current.metrics.errors.Add(3)
		registry := prometheus.NewPedanticRegistry()
		registry.MustRegister(&collector{volumes: map[*Volume]struct{}{deleted: {}, current: {}}})
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		var failed float64
		for _, f := range families {
			if f.GetName() == "pstorage_volume_errors_total" {
				failed = f.GetMetric()[0].GetCounter().GetValue()
			}
		}
		if failed != 5 {
			t.Errorf("%v errors are reported, not 5", failed)
		}
	})
}
