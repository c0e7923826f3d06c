package console

import (
	"slices"

	"pstorage/admin/console/view"
	"pstorage/admin/views"
)

// diskRow is a disk in a table.
type diskRow struct {
	*view.Disk
	Explains bool   // false if the row above has the same explanation
	Command  string // that replaces the disk; empty: the remedy is another
}

type disksData struct {
	listing[diskRow]
	Problems, Unknown int    // among all disks
	Redundant         uint64 // chunks that have all of their replicas
	Rebuild           string
}

func (p *picture) disks() []*view.Disk { return view.NewDisks(p.Status, !p.Stale()) }

// diskRows returns one page of disks.
func (p *page) diskRows(disks []*view.Disk, parameter string) listing[diskRow] {
	shown := paged(p, disks, pageRows, parameter)
	var above *views.Condition
	return listing[diskRow]{Pager: shown.Pager, Rows: views.Map(shown.Rows, func(d *view.Disk) diskRow {
		row := diskRow{Disk: d}
		if args := d.Replace(); args != nil {
			row.Command = p.Command(args...)
		}
		row.Explains, above = d.Cause != nil && (d.Cause != above || row.Command != ""), d.Cause
		return row
	})}
}

func (c *Console) diskList(p *page) {
	if p.unknown("disks") {
		return
	}
	all, chunks := p.Picture.disks(), p.Picture.Status.Chunks
	data := disksData{listing: p.diskRows(view.Select(all, p.search(), (*view.Disk).Texts), "page"), Redundant: chunks.Total - min(chunks.Degraded, chunks.Total)}
	data.Rebuild = view.Rebuild(p.Picture.Status.Recovery)
	for _, d := range all {
		if d.NeedsAttention() {
			data.Problems++
		} else if d.State == view.DiskUnknown {
			data.Unknown++
		}
	}
	p.show("disks", "disks", "Disks", data)
}

// disksOf returns the disks of a host.
func (p *picture) disksOf(h *view.Host) []*view.Disk {
	return slices.DeleteFunc(p.disks(), func(d *view.Disk) bool {
		return d.Host != h.Name && !slices.ContainsFunc(d.Servers, func(s views.CS) bool { return len(h.Servers) > 0 && s.Host == h.Servers[0].Host })
	})
}
