package iometrics

import (
	"strconv"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestHistogramsAreShortenedOnlyForManyVolumes(t *testing.T) {
	for _, c := range []struct{ volumes, histograms, buckets int }{
		{maxDetailed, maxDetailed * classes, len(latencyBuckets)},
		{maxDetailed + 1, maxDetailed + 1, len(latencyBuckets) / 2},
	} {
		registry := prometheus.NewPedanticRegistry()
		m := New("iscsi", "SCSI", "GOOD")
		registry.MustRegister(m)
		for i := range c.volumes {
			m.Meter(strconv.Itoa(i)).class[0].latency.Observe(0.001)
		}
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		histograms, buckets := 0, 0
		for _, f := range families {
			if f.GetName() == "pstorage_iscsi_latency_seconds" {
				histograms, buckets = len(f.Metric), len(f.Metric[0].Histogram.Bucket)
			}
		}
		if histograms != c.histograms || buckets != c.buckets {
			t.Errorf("%d volumes: %d histograms of %d buckets, want %d of %d", c.volumes, histograms, buckets, c.histograms, c.buckets)
		}
	}
}
