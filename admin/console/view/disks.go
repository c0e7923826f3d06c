package view

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/internal/catalog"
	"pstorage/internal/english"
)

// DiskState is the verdict on a disk. A disk has the first one that applies.
type DiskState int

// States of a disk. Those before DiskUnknown need attention.
const (
	DiskFailed DiskState = iota
	DiskHung
	DiskUnmounted
	DiskFailing
	DiskServerDown
	DiskErrors
	DiskUnstable
	DiskWarning
	DiskSlow
	DiskFull
	DiskReplaying
	DiskRemoving
	DiskUnknown
	DiskAcknowledged
	DiskInService // its server works, but S.M.A.R.T. has no current result
	DiskHealthy
)

var diskStates = [...]struct{ word, tone string }{
	DiskFailed: {"failed", "bad"}, DiskHung: {"hung", "bad"}, DiskUnmounted: {"not mounted", "bad"}, DiskFailing: {"failing", "bad"},
	DiskServerDown: {"server down", "bad"}, DiskErrors: {"I/O errors", "warn"}, DiskUnstable: {"unstable", "warn"}, DiskWarning: {"warning", "warn"},
	DiskSlow: {"slow", "warn"}, DiskFull: {"full", "warn"}, DiskReplaying: {"replaying", "warn"}, DiskRemoving: {"removing", "warn"},
	DiskUnknown: {"unknown", "plain"}, DiskAcknowledged: {"acknowledged", "plain"}, DiskInService: {"in service", "plain"}, DiskHealthy: {"healthy", "good"},
}

// String returns the word that the console shows.
func (s DiskState) String() string { return diskStates[s].word }

// Tone returns the class of the style sheet.
func (s DiskState) Tone() string { return diskStates[s].tone }

// Disk is a physical disk, or the directory of a chunk server whose disk is not reported.
type Disk struct {
	views.Disk
	Servers []views.CS // that have their chunks on it
	diskFinding
}

// diskFinding is a state with its explanation.
type diskFinding struct {
	State  DiskState
	Cause  *views.Condition // nil: the leader reports none
	server uint64           // the chunk server that it concerns
}

// note keeps the gravest finding.
func (d *Disk) note(f diskFinding) {
	if f.State < d.State || f.State == d.State && d.Cause == nil {
		d.diskFinding = f
	}
}

// NeedsAttention reports whether something is known to be wrong with the disk, or it is leaving.
func (d *Disk) NeedsAttention() bool { return d.State < DiskUnknown }

// HasFailed reports whether the disk itself is known to be out of service.
func (d *Disk) HasFailed() bool { return d.State <= DiskUnmounted }

// HostID identifies the disk's host for its page. Several hosts can have the same name.
func (d *Disk) HostID() string {
	if len(d.Servers) > 0 {
		return d.Servers[0].Host
	}
	return d.Host
}

// Replace returns the arguments of the command that replaces the disk; nil for another remedy.
func (d *Disk) Replace() []string {
	i := slices.IndexFunc(d.Servers, func(s views.CS) bool { return d.server == 0 || uint64(s.ID) == d.server })
	if i < 0 || d.Cause == nil || !strings.Contains(d.Cause.Advice, "disk replace") {
		return nil
	}
	return []string{"disk", "replace", fmt.Sprint(d.Servers[i].ID), "DEVICE"}
}

// Progress says how many chunks still depend on a disk that is leaving. A failed disk has no such
// figure, because chunks give up its replicas before they are rebuilt.
func (d *Disk) Progress() string {
	var left uint64
	for _, s := range d.Servers {
		left += s.Left
	}
	if left == 0 {
		return ""
	}
	return Count(left, "chunk") + " left"
}

// Remark says what S.M.A.R.T. has found, or that it has no result, unless the state has a cause.
func (d *Disk) Remark() string {
	switch {
	case d.Cause != nil:
		return ""
	case len(d.Smart.Findings) > 0:
		return strings.Join(d.Smart.Findings, ", ")
	case d.State == DiskInService || d.State == DiskUnknown && d.Smart.State != "ok":
		return cmp.Or(d.Smart.Error, "no S.M.A.R.T. data")
	}
	return ""
}

// Space returns the space of the disk's chunk server; nil if that is not known.
func (d *Disk) Space() *views.Space {
	if len(d.Servers) == 0 || d.Servers[0].Space.Total == 0 {
		return nil
	}
	return &d.Servers[0].Space
}

var useNames = map[string]string{"chunks": "chunk server", "journal": "write journal", "metadata": "metadata server", "cache": "read cache"}

// Purposes describes what the cluster keeps on the disk, such as "chunk servers 1025, 1026".
func (d *Disk) Purposes() (texts []string) {
	var kinds []string
	servers := map[string][]string{}
	for _, u := range d.Uses {
		if !slices.Contains(kinds, u.Kind) {
			kinds = append(kinds, u.Kind)
		}
		if u.Server != 0 {
			servers[u.Kind] = append(servers[u.Kind], fmt.Sprint(u.Server))
		}
	}
	return views.Map(kinds, func(kind string) string {
		return strings.TrimSpace(english.Names(cmp.Or(useNames[kind], kind), servers[kind], len(servers[kind])))
	})
}

// Texts returns the texts that a search matches.
func (d *Disk) Texts() []string {
	texts := []string{d.Host, d.Name, d.Model, d.Serial, d.State.String()}
	for _, u := range d.Uses {
		texts = append(texts, useNames[u.Kind], fmt.Sprint(u.Server))
	}
	return texts
}

// NewDisks returns the disks of all hosts, the gravest state first. If the status is not current,
// no disk counts as working.
func NewDisks(s *views.Status, current bool) (all []*Disk) {
	found, unlisted := findDiskProblems(s), map[uint64]views.CS{}
	for _, server := range s.CS {
		if server.Present() {
			unlisted[uint64(server.ID)] = server
		}
	}
	servers := maps.Clone(unlisted)
	add := func(physical views.Disk) {
		d := &Disk{Disk: physical}
		d.Uses = slices.DeleteFunc(slices.Clone(d.Uses), func(u views.DiskUse) bool { // a removed server's last report is kept for a while
			_, present := servers[u.Server]
			return !present && (u.Kind == "chunks" || u.Kind == "journal")
		})
		for _, u := range d.Uses {
			if u.Kind == "chunks" {
				d.Servers = append(d.Servers, servers[u.Server])
				delete(unlisted, u.Server)
			}
		}
		d.judge(found, current)
		all = append(all, d)
	}
	for _, d := range s.Disks {
		add(d)
	}
	for _, server := range s.CS {
		if _, missing := unlisted[uint64(server.ID)]; missing {
			add(views.Disk{Host: cmp.Or(server.Machine, server.Host), Name: cmp.Or(server.Folder, server.Address), Capacity: server.Space.Total,
				Uses: []views.DiskUse{{Kind: "chunks", Server: uint64(server.ID)}}})
		}
	}
	all = append(all, found.unmounted...)
	slices.SortStableFunc(all, func(a, b *Disk) int {
		return cmp.Or(cmp.Compare(min(a.State, DiskAcknowledged), min(b.State, DiskAcknowledged)), strings.Compare(a.Host, b.Host))
	})
	return all
}

// judge sets the state from the disk's own reports, its servers, and the leader's conditions.
func (d *Disk) judge(found diskProblems, current bool) {
	switch reporting := d.Traffic != nil; {
	case !current || !reporting && len(d.Servers) == 0:
		d.State = DiskUnknown
	case d.Smart.Acknowledged:
		d.State = DiskAcknowledged
	case reporting && d.Smart.State == "ok" && d.Smart.Error == "":
		d.State = DiskHealthy
	case len(d.Uses) > 0:
		d.State = DiskInService
	default:
		d.State = DiskUnknown
	}
	switch own := d.Host + ":" + d.Name; {
	case d.Smart.State == "failing":
		d.note(diskFinding{State: DiskFailing, Cause: found.ofDisk(catalog.DiskSMART, own, d.Serial)})
	case d.Warns():
		d.note(diskFinding{State: DiskWarning, Cause: found.ofDisk(catalog.DiskSMART, own, d.Serial)})
	case d.Slow:
		d.note(diskFinding{State: DiskSlow, Cause: found.ofDisk(catalog.DiskSlow, own, d.Serial)})
	}
	for _, s := range d.Servers {
		switch {
		case s.Status == "active":
		case s.Replay != nil:
			d.note(diskFinding{State: DiskReplaying})
		case s.Status == "releasing", s.Status == "dropped":
			d.note(diskFinding{State: DiskRemoving})
		case s.Status == "failing":
			d.note(diskFinding{State: DiskFailing})
		case found.awaited[fmt.Sprint(s.ID)]:
			d.note(diskFinding{State: DiskUnknown})
		default:
			d.note(diskFinding{State: DiskServerDown})
		}
	}
	for _, u := range d.Uses {
		for _, f := range found.byUse[diskUse{u.Kind, fmt.Sprint(u.Server)}] {
			if u.Kind == "chunks" {
				f.server = u.Server
			}
			d.note(f)
		}
	}
}

// Rebuild says how fast missing replicas are being rebuilt.
func Rebuild(r views.Recovery) string {
	switch {
	case r.Stopped:
		return "The rebuild is " + r.Text() + "."
	case r.Rate > 0 && r.ETA > 0:
		return fmt.Sprintf("At %s, the rebuild will take about %s.", Speed(r.Rate), english.LongDuration(time.Duration(r.ETA)*time.Second))
	case r.Rebuilding > 0:
		return "The rebuild is running."
	}
	return "No chunk is being rebuilt at the moment."
}
