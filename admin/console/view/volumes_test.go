package view

import (
	"slices"
	"testing"

	"pstorage/admin/views"
)

func TestVolumesAreFoundByLabelsAndWholeUUIDs(t *testing.T) {
	const id = "0b7cdb52-6f0c-4d4e-9c53-5d3f1c1f7a10"
	all := []*Volume{{Name: "db"}, {Name: "web", UUID: id, Labels: views.Labels{"env": "Prod"}}}
	for search, want := range map[string]string{"db": "db", "env=prod": "web", id: "web"} {
		if found := SelectVolumes(all, NewSearch(search), "name"); len(found) != 1 || found[0].Name != want {
			t.Errorf("%q finds %v", search, found)
		}
	}
}

func TestOnlyLimitsInEffectAreShown(t *testing.T) {
	var v Volume
	v.MaxIOPS, v.BurstIOPS = new(uint64(0)), new(uint64(500))
	v.MaxBandwidth, v.BurstBandwidth = new(uint64(100<<20)), new(uint64(1<<20))
	if got := v.Limits(); !slices.Equal(got, []string{"100 MiB/s"}) {
		t.Errorf("%q", got)
	}
}
