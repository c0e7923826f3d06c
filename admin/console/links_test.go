package console

import (
	"testing"

	"pstorage/admin/console/view"
	"pstorage/admin/views"
	"pstorage/meta/monitoring/health"
)

func TestEventsLinkOnlyToObjectsThatExist(t *testing.T) {
	s := &views.Status{CS: []views.CS{{ID: 1025, Host: "id1", Machine: "node1"}}}
	p := &page{Picture: &picture{Status: s, Volumes: view.NewVolumes([]views.Volume{{Name: "a&b"}}, s),
		Targets: []views.Target{{IQN: "iqn.t"}, {IQN: "nqn.2020-01.s"}}}}
	for _, c := range [][3]string{
		{health.Volume, "a&b", "/volume?name=a%26b"}, {health.Volume, "deleted", ""},
		{health.ChunkServer, "1025", "/host?name=id1#servers"}, {health.ChunkServer, "7", ""},
		{health.Host, "node1", "/host?name=node1"}, {health.Host, "client", ""}, {health.Disk, "node1:sda", "/host?name=node1#disks"},
		{health.Target, "iqn.t", "/target?name=iqn.t"}, {health.Resource, "iscsi:iqn.t", "/target?name=iqn.t"}, {health.Resource, "r", ""},
		{health.Target, "nqn.2020-01.s", "/target?name=nqn.2020-01.s"}, {health.Resource, "iscsi:nqn.2020-01.s", "/target?name=nqn.2020-01.s"},
	} {
		if got := p.addressOf(c[0], c[1]); got != c[2] {
			t.Errorf("%s %s links to %q, want %q", c[0], c[1], got, c[2])
		}
	}
}
