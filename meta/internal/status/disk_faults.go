package status

import (
	"fmt"
	"slices"
	"strings"

	"pstorage/internal/catalog"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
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
		c := health.Condition{Code: catalog.ChunkServerFailing, Kind: health.ChunkServer,
			Object: number(s.Id), Host: topology.HostName(s.Host, s.Generation.GetHost())}
		switch fault := k.Sessions.DiskFault(s.Id); {
		case s.Dropped:
			continue
		case fault != nil:
			k.describeFault(&c, s, fault)
		case k.Sessions.Flapping(s.Id, offlineAfter) && k.Sessions.Get(s.Id) != nil:
			c.What = "{keeps|keep} disconnecting. No new replicas are placed there until the connection is stable"
			c.Advice = "check the chunk server's log, its disk and the host's network"
		case k.diskErrors(s.Id) >= manyDiskErrors:
			c.Code = catalog.DiskErrors
			c.What = fmt.Sprintf("{has|have} had %d or more disk I/O errors since starting", manyDiskErrors)
			c.Advice = fmt.Sprintf(`check the kernel log and the file system, and replace the disk with "pstorage disk replace %d DEVICE". `+
				"Restarting a chunk server resets its count", s.Id)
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

// describeFault says which device of a chunk server has failed, and how to replace it. The reason
// of a fault begins with the directory whose test write has failed: that of the store, which is
// below the server's own, or that of the journal.
func (k *Checks) describeFault(c *health.Condition, s *fsmpb.Server, fault *metapb.DiskFault) {
	own, data, journal := s.Generation.GetFolder(), k.Disk(s.Id, "chunks"), k.Disk(s.Id, "journal")
	elsewhere := own != "" && strings.HasPrefix(fault.Reason, "/") && !strings.HasPrefix(fault.Reason, own+"/")
	state, retry := "failed", "If the device works again, restart the chunk server instead"
	if fault.Hangs {
		state, retry = "hung", "If the device responds again, the chunk server resumes by itself"
	}
	device, name := "disk", data
	c.Advice = fmt.Sprintf(`on host %s, run "pstorage disk replace %d DEVICE" with a new disk. %s`, withoutForms.Replace(c.Host), s.Id, retry)
	if elsewhere && (journal != "" || data == "") {
		device, name = "journal disk", journal
		c.Advice = fmt.Sprintf(`restore the device on host %s if you can. Otherwise, stop the chunk server, discard its journal with `+
			`"pstorage configure-cs -r %s -d --force", and start it again; see %s`,
			withoutForms.Replace(c.Host), withoutForms.Replace(own), catalog.ChunkServerReplaying.Row().RunbookPath())
	}
	if name != "" {
		device += ", " + name
	}
	c.What = "{has|have} " + withoutForms.Replace(fmt.Sprintf("a %s %s: %s", state, device, fault.Reason))
	c.Disables = []health.Identity{Awaiting(s.Id)}
}

// blameDisks makes each failed or unmounted disk the root cause of the servers that are missing
// because of it, and adds to its description whether the data is safe.
func (e Explainer) blameDisks(v *fsm.View, all health.List, absent []*health.Condition) {
	for i := range all {
		disk := &all[i]
		if len(disk.Disables) == 0 {
			continue
		}
		var servers []string
		for _, c := range absent {
			if !slices.Contains(disk.Disables, health.Identity{Kind: c.Kind, Object: c.Object}) {
				continue
			}
			if c.Cause == (health.Identity{}) { // otherwise the whole host is down, or in maintenance
				c.Cause, c.Advice = disk.Identity(), disk.Advice
			}
			if c.Kind == health.ChunkServer {
				servers = append(servers, c.Object)
			}
		}
		if len(servers) > 0 {
			disk.Outlook = e.dataSafety(v, all, servers)
		}
	}
}

// dataSafety says what has become of the cluster's data while some chunk servers are missing. It
// promises nothing until a survey has counted the chunks without them.
func (e Explainer) dataSafety(v *fsm.View, all health.List, missing []string) string {
	holds := func(codes ...catalog.Code) bool {
		return slices.ContainsFunc(all, func(c health.Condition) bool { return slices.Contains(codes, c.Code) })
	}
	s := e.surveyor.chunkSurvey(v)
	uncounted := func(server string) bool {
		return !slices.ContainsFunc(s.down, func(id uint32) bool { return number(id) == server })
	}
	_, _, recorded := v.Totals()
	switch now := s.total.On(recorded); {
	case s.total.lost > 0 || holds(catalog.ChunksOffline, catalog.ShardsUnavailable, catalog.BlocksLost, catalog.ChunksUnrecorded):
		return "Some data is unavailable, so keep the disk, which may have its only replicas"
	case slices.ContainsFunc(missing, uncounted) || slices.ContainsFunc(all, func(c health.Condition) bool { return c.Severity == health.Unknown }):
		return "The effect on the data is being checked"
	case now.Unwritable > 0:
		return "All data can be read, but some writes are blocked"
	case now.Degraded > 0 || holds(catalog.ShardsMissing):
		return "All data is available, with reduced redundancy"
	}
	return "All data is available, and no replicas are missing"
}
