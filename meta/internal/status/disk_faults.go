package status

import (
	"fmt"
	"strings"

	"pstorage/meta/chunks/topology"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

// withoutForms keeps a path from being read as the singular and plural forms of a condition's text.
var withoutForms = strings.NewReplacer("{", "(", "}", ")")

// manyDiskErrors is the number of I/O errors from which a disk is reported. Fewer may be single bad
// sectors, which the disk reallocates.
const manyDiskErrors = 10

// DiskFaults reports chunk servers that are out of service because of their disks, or because they
// keep disconnecting. It also reports those that pass their test writes but keep failing on
// replicas: these are rebuilt within seconds, so no other condition lasts.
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
		case k.diskErrors(s.Id) >= manyDiskErrors:
			c.Code, c.Severity = "disk-errors", health.Warning
			c.What = fmt.Sprintf("{has|have} had %d or more disk I/O errors since starting", manyDiskErrors)
			c.Advice = "check the kernel log and the file system, and replace the disk. Restarting a chunk server resets its count"
		default:
			continue
		}
		add(c)
	}
}

// diskErrors returns the count in a server's last heartbeat, or 0 if the server is down.
func (k *Checks) diskErrors(server uint32) uint64 {
	s := k.Sessions.Get(server)
	if s == nil {
		return 0
	}
	beat, _ := s.Load()
	return beat.GetDiskErrors()
}
