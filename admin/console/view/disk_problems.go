package view

import (
	"regexp"
	"slices"
	"strings"

	"pstorage/admin/views"
	"pstorage/internal/catalog"
	"pstorage/meta/monitoring/health"
)

// diskUse is what a server keeps on a disk, by the kinds of views.DiskUse.
type diskUse struct{ kind, server string }

// diskProblems indexes the leader's conditions by the disks that they concern.
type diskProblems struct {
	byUse     map[diskUse][]diskFinding
	byName    map[string][]*views.Condition // by HOST:DEVICE
	awaited   map[string]bool               // chunk servers that have not found a new leader yet
	unmounted []*Disk                       // that no chunk server stands for
}

// fault matches the leader's report of a failed test write. Only its text says which device it was.
var fault = regexp.MustCompile(`^(?:has|have) a (failed|hung) (journal )?disk`)

// serverStates has the states of a disk that follow from a condition of its chunk server.
var serverStates = map[string]DiskState{
	catalog.ChunkServerDown.String(): DiskServerDown, catalog.ChunkServerOffline.String(): DiskServerDown,
	catalog.ChunkServerUnused.String(): DiskServerDown, catalog.ChunkServerReplaying.String(): DiskReplaying,
	catalog.ChunkServerFailing.String(): DiskFailing, catalog.ChunkServerUnanswering.String(): DiskUnstable,
	catalog.DiskErrors.String(): DiskErrors, catalog.ChunkServerFull.String(): DiskFull,
}

func findDiskProblems(s *views.Status) diskProblems {
	found := diskProblems{byUse: map[diskUse][]diskFinding{}, byName: map[string][]*views.Condition{}, awaited: map[string]bool{}}
	for _, p := range s.Problems() {
		for _, c := range append([]views.Condition{p.Condition}, p.Effects...) {
			for _, object := range c.Objects {
				found.add(&c, &p.Condition, object)
			}
		}
		if p.Is(catalog.DiskUnmounted) && !slices.ContainsFunc(p.Effects, func(c views.Condition) bool { return lacksItsDisk(&c, &p.Condition) }) {
			for _, object := range p.Objects {
				host, mount, _ := strings.Cut(object, ":")
				found.unmounted = append(found.unmounted,
					&Disk{Host: host, Name: mount, State: DiskUnmounted, Cause: &p.Condition})
			}
		}
	}
	return found
}

// add indexes a condition of one object. Its root cause has the remedy.
func (found diskProblems) add(c, root *views.Condition, object string) {
	note := func(kind string, state DiskState) {
		use := diskUse{kind, object}
		found.byUse[use] = append(found.byUse[use], diskFinding{State: state, Cause: root})
	}
	state, concernsDisk := serverStates[c.Condition]
	switch m := fault.FindStringSubmatch(c.What); {
	case c.Kind == health.Disk:
		found.byName[object] = append(found.byName[object], c)
	case c.Is(catalog.MetadataServerDown):
		note("metadata", DiskServerDown)
	case c.Kind != health.ChunkServer:
	case c.Is(catalog.LeaderChanged):
		found.awaited[object] = true
	case m != nil:
		note(map[string]string{"": "chunks", "journal ": "journal"}[m[2]], map[string]DiskState{"failed": DiskFailed, "hung": DiskHung}[m[1]])
	case lacksItsDisk(c, root):
		note("chunks", DiskUnmounted)
	case concernsDisk:
		note("chunks", state)
	}
}

// lacksItsDisk reports whether a chunk server is down because the disk with its chunks, rather than
// that with its journal, is not mounted.
func lacksItsDisk(c, root *views.Condition) bool {
	return root.Is(catalog.DiskUnmounted) && c.Kind == health.ChunkServer && strings.Contains(root.What, "chunk server ")
}

// ofDisk returns a condition of a physical disk, or nil. Hosts of the same name differ in the
// serial numbers of their disks.
func (found diskProblems) ofDisk(code catalog.Code, name, serial string) *views.Condition {
	for _, c := range found.byName[name] {
		if c.Is(code) && strings.Contains(c.What, serial) {
			return c
		}
	}
	return nil
}

// ConcernsDisk reports whether the Disks page has the next step for a problem.
func ConcernsDisk(p views.Problem) bool {
	return slices.ContainsFunc([]catalog.Code{catalog.ChunkServerFailing, catalog.ChunkServerOffline, catalog.DiskErrors, catalog.DiskSMART,
		catalog.DiskSlow, catalog.DiskUnmounted}, p.Is)
}
