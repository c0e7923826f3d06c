package nbd

import (
	"strconv"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestManyExportsPublishOnlyTheCommandsThatTheyUse(t *testing.T) {
	registry := prometheus.NewRegistry()
	s := New(Config{Catalog: newShelf(), Registry: registry})
	for i := range 200 {
		s.export(strconv.Itoa(i)).total.commands[cmdRead].count = 1
	}
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	series, buckets := 0, 0
	for _, f := range families {
		for _, m := range f.GetMetric() {
			series, buckets = series+1, buckets+len(m.GetHistogram().GetBucket())
		}
	}
	if series > 200*6 || buckets != 200*10 {
		t.Errorf("%d series and %d buckets", series, buckets)
	}
}
