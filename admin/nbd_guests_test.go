package admin

import (
	"testing"

	"pstorage/admin/views"
)

func TestOnlyAWritableLocalExportAdmitsAGuest(t *testing.T) {
	v := views.Volume{Name: "v", HolderHost: "a"}
	for want, exports := range map[bool][]views.NBDExport{
		true: {{Volume: "v"}, {Volume: "v", Clients: []string{"192.0.2.1", "unix"}, Hosts: []string{"a"}}},
		false: {{Volume: "w"}, {Volume: "v", Snapshot: "s"}, {Volume: "v", ReadOnly: true},
			{Volume: "v", Clients: []string{"192.0.2.1"}}, {Volume: "v", Hosts: []string{"b"}}},
	} {
		for _, e := range exports {
			if admitsGuest(e, v) != want {
				t.Errorf("%+v: want %v", e, want)
			}
		}
	}
}
