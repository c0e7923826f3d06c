package view

import (
	"fmt"
	"strings"
	"testing"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

// diskHost returns a host whose chunk server 1025 has its chunks on sdb and its journal on sdc.
func diskHost() *metapb.StatusReply {
	disk := func(name string, uses ...*metapb.DiskUse) *metapb.Disk {
		return &metapb.Disk{Host: "h", Name: name, Serial: "S-" + name, Uses: uses, Smart: &metapb.Smart{State: metapb.Smart_OK}, Traffic: &metapb.DiskTraffic{}}
	}
	return &metapb.StatusReply{
		Servers: []*metapb.Server{{Id: 1025, Host: "id", Machine: "h", Folder: "/d/cs", State: metapb.Server_ACTIVE}},
		Disks:   []*metapb.Disk{disk("sda"), disk("sdb", &metapb.DiskUse{Kind: "chunks", Server: 1025}), disk("sdc", &metapb.DiskUse{Kind: "journal", Server: 1025})},
	}
}

func describeDisks(reply *metapb.StatusReply, current bool) string {
	s := views.NewStatus(reply)
	return strings.Join(views.Map(NewDisks(&s, current), func(d *Disk) string {
		return strings.Join(strings.Fields(fmt.Sprintln(d.Name, d.State, d.Progress(), strings.Join(d.Replace(), " "))), " ")
	}), "; ")
}

func TestADiskHasTheStateAndTheRemedyOfItsGravestProblem(t *testing.T) {
	const replace = `run "pstorage disk replace 1025 DEVICE"`
	of := func(kind, object, code, what, advice string) *metapb.Condition {
		return &metapb.Condition{Kind: kind, Objects: []string{object}, Code: code, What: what, Advice: advice}
	}
	offline := func(s *metapb.StatusReply, cause *metapb.Condition) {
		effect := of("chunk server", "1025", "chunk-server-offline", "is offline", cause.Advice)
		s.Servers[0].State, s.Conditions, effect.Cause = metapb.Server_OFFLINE, []*metapb.Condition{cause, effect}, 1
	}
	for want, change := range map[string]func(*metapb.StatusReply){
		"sda healthy; sdb healthy; sdc healthy": func(*metapb.StatusReply) {},
		"sdb failed disk replace 1025 DEVICE; sda healthy; sdc healthy": func(s *metapb.StatusReply) {
			offline(s, of("chunk server", "1025", "chunk-server-failing", "has a failed disk, sdb: broken", replace))
		},
		"sdc hung; sdb server down; sda healthy": func(s *metapb.StatusReply) {
			offline(s, of("chunk server", "1025", "chunk-server-failing", "has a hung journal disk, sdc: slow", "restore the device"))
		},
		"/d/cs not mounted disk replace 1025 DEVICE": func(s *metapb.StatusReply) {
			s.Disks = nil
			offline(s, of("disk", "h:/d", "disk-unmounted", "cannot be mounted: it is missing (chunk server 1025)", replace))
		},
		"/j not mounted; /d/cs server down": func(s *metapb.StatusReply) {
			s.Disks = nil
			offline(s, of("disk", "h:/j", "disk-unmounted", "cannot be mounted: it is missing (write journal of 1025)", "unlock it"))
		},
		"sdb warning disk replace 1025 DEVICE; sda healthy; sdc healthy": func(s *metapb.StatusReply) {
			s.Disks[1].Smart.State = metapb.Smart_WARN
			s.Conditions = []*metapb.Condition{of("disk", "h:sdb", "disk-smart", "has warnings (serial other)", "none"),
				of("disk", "h:sdb", "disk-smart", "has warnings (serial S-sdb)", replace)}
		},
		"sdb server down; sda healthy; sdc healthy": func(s *metapb.StatusReply) { s.Servers[0].State = metapb.Server_INACTIVE },
		"sdb unknown; sda healthy; sdc healthy": func(s *metapb.StatusReply) {
			s.Servers[0].State, s.Conditions = metapb.Server_INACTIVE, []*metapb.Condition{of("chunk server", "1025", "leader-changed", "", "")}
		},
		"sdb removing 3 chunks left; sda healthy; sdc healthy": func(s *metapb.StatusReply) { s.Servers[0].Releasing, s.Servers[0].Members = true, 3 },
		"sda unknown; sdc unknown; sdb in service": func(s *metapb.StatusReply) {
			s.Disks[0].Smart, s.Disks[1].Smart.Error, s.Disks[2].Traffic = nil, "smartctl timed out", nil
		},
	} {
		s := diskHost()
		change(s)
		expect(t, describeDisks(s, true), want)
	}
	expect(t, describeDisks(diskHost(), false), "sda unknown; sdb unknown; sdc unknown")
}

func TestAHostNamesItsFailedDiskAndItsServers(t *testing.T) {
	h := &Host{Status: views.HostStatus{Daemons: []views.HostDaemon{{Daemon: "csd", ID: 1025, State: "down"}, {Daemon: "csd", ID: 1026, State: "up"},
		{Daemon: "targetd", State: "down"}}}}
	disks := []*Disk{{Name: "sdb", State: DiskFailed}, {State: DiskHealthy}}
	expect(t, h.Outage(disks), "Disk sdb is out of service. Chunk server 1025 is down. Daemon targetd is down.")
}
