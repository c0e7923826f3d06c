package api

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/admin/attr"
)

// everyAttribute returns a request that sets all attributes.
func everyAttribute() string {
	values := attr.Values{"replicas": "1:1", "encoding": "none", "max-iops": "10"}
	for _, a := range attr.Table {
		if values[a.Name] == "" {
			values[a.Name] = a.Example
		}
		if values[a.Name] == "" {
			values[a.Name] = a.Choices[len(a.Choices)-1]
		}
	}
	return string(ok(json.Marshal(newAttributes(attr.NewView(ok(values.Proto()))))))
}

func TestEveryAttributeCanBeInheritedAgain(t *testing.T) {
	root := newSite(t, 0).administrator()
	root.do(`POST /directories {"name":"d","max_iops":500,"replicas_norm":2}`)
	inherited := root.do(`POST /directories {"name":"d/e"}`).Body.String()
	ownAttributes := everyAttribute()
	var fields map[string]any
	if err := json.Unmarshal([]byte(ownAttributes), &fields); err != nil || len(fields) != len(attr.Table)+1 {
		t.Fatal("Attributes lacks an attribute", err)
	}
	names := slices.Sorted(maps.Keys(fields))
	for _, request := range []string{`{"` + strings.Join(names, `":null,"`) + `":null}`, `{"inherit":["` + strings.Join(names, `","`) + `"]}`} {
		root.do("PATCH /directories/d%2Fe " + ownAttributes).has(`"max_iops":10`)
		if got := root.do("PATCH /directories/d%2Fe " + request).Body.String(); got != inherited {
			t.Errorf("%s: %s, want %s", request, got, inherited)
		}
	}

	root.do(`POST /volumes {"name":"d/v","size":512,"max_iops":10,"tier":2,"replicas_norm":1}`)
	root.do(`PATCH /volumes/d%2Fv {"max_iops": null,"burst_seconds":3}`).has(`"max_iops":500`, `"tier":2`, `"burst_seconds":3`)
	root.do(`PATCH /directories/d {"max_iops":600}`)
	root.do(`PATCH /volumes/d%2Fv {"replicas_norm":3,"replicas_min":null}`).has(`"max_iops":600`, `"replicas_min":2`)
	for _, body := range []string{`{"chunk_size":null}`, `{"replicas_min":null}`, `{"replicas_norm":null,"replicas_min":1}`,
		`{"inherit":["size"]}`, `{"inherit":["tier"],"tier":1}`} {
		root.send("PATCH /volumes/d%2Fv " + body).fails(admin.Invalid)
	}
}

func TestAConfinedTokenCannotRemoveALimit(t *testing.T) {
	s := newSite(t, 0)
	root, tenant := s.administrator(), s.user("tenant", admin.RoleAdmin, "d")
	root.do(`POST /directories {"name":"d/e","max_iops":10}`)
	root.do(`POST /volumes {"name":"d/v","size":512,"max_iops":10,"multi_attach":true}`)
	for _, path := range []string{"/volumes/d%2Fv", "/directories/d%2Fe"} {
		for _, field := range []string{"max_iops", "max_bandwidth", "burst_iops", "burst_bandwidth", "burst_seconds", "tier", "replicas_norm"} {
			tenant.send("PATCH " + path + ` {"` + field + `":null}`).fails(forbidden)
			tenant.send("PATCH " + path + ` {"inherit":["` + field + `"]}`).fails(forbidden)
		}
		tenant.do("PATCH "+path+` {"multi_attach":null}`).has(`"max_iops":10`, `"multi_attach":false`)
	}
}
