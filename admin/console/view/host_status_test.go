package view

import (
	"fmt"
	"testing"

	"pstorage/admin/views"
)

func TestHostsGetTheirOwnStatusAndOneWordForAState(t *testing.T) {
	known := []*views.Host{
		{Name: "b1", State: "down", Servers: []views.CS{{ID: 1025}}}, {Name: "b2", State: "disk warning", Servers: []views.CS{{ID: 1026}}},
		{Name: "front", State: "drained"}, {Name: "old", State: "silent"},
	}
	server := func(id uint64) []views.HostDaemon { return []views.HostDaemon{{Daemon: "csd", ID: id}} }
	statuses := []views.HostStatus{
		{ID: "new", Name: "b1", State: "up"}, {ID: "dead", Name: "b1", State: "down", Daemons: server(1025)},
		{ID: "2", Name: "b2", State: "up", Daemons: server(1026)}, {ID: "3", Name: "front", State: "maintenance"},
		{ID: "4", Name: "witness", State: "up"},
	}
	got := ""
	for _, h := range NewHosts(known, statuses) {
		got += fmt.Sprintf("%s (%s) %s; ", h.Name, h.Reference, h.State())
	}
	expect(t, got, "b1 (dead) down; b2 (b2) disk warning; front (front) maintenance; old () down; new (new) up; witness (witness) up; ")
}
