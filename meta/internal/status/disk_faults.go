package status

import (
	"strings"

	"pstorage/meta/chunks/topology"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

// withoutForms keeps a path from being read as the singular and plural forms of a condition's text.
var withoutForms = strings.NewReplacer("{", "(", "}", ")")

// DiskFaults reports chunk servers that are out of service because of their disks, or because they
// keep disconnecting.
func (k *Checks) DiskFaults(v *fsm.View, add func(health.Condition)) {
	offlineAfter := k.Settings(v).OfflineAfter
	for _, s := range v.Servers() {
		c := health.Condition{Code: "chunk-server-failing", Severity: health.Degraded, Kind: health.ChunkServer,
			Object: number(s.Id), Host: topology.HostName(s.Host, s.Generation.GetHost())}
		switch fault := k.Sessions.DiskFault(s.Id); {
		case s.Dropped:
			continue
		case fault != nil:
			c.What = "{has|have} a failing disk or write journal (" + withoutForms.Replace(fault.Reason) + ")"
			c.Advice = "repair the device and restart the chunk server{|s}, or remove {it|them} with rm-cs -f and replace the device"
		case k.Sessions.Flapping(s.Id, offlineAfter) && k.Sessions.Get(s.Id) != nil:
			c.What = "{keeps|keep} disconnecting. No new replicas are placed there until the connection is stable"
			c.Advice = "check the chunk server's log, its disk and the host's network"
		default:
			continue
		}
		add(c)
	}
}
