package print

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"pstorage/admin/size"
	"pstorage/admin/views"
)

// place sums up chunk servers: of a tier, or of a part of the topology.
type place struct {
	servers, up       int
	total, free, used uint64
	replicas          uint64
	disks             map[uint64]bool // file systems that are counted already
}

func (p *place) add(c views.CS) {
	p.servers++
	if c.Status == "active" || c.Status == "releasing" {
		p.up++
	}
	p.used += c.Space.Used
	p.replicas += c.Replicas
	if c.FileSystem != 0 && p.disks[c.FileSystem] {
		return
	}
	if p.disks == nil {
		p.disks = map[uint64]bool{}
	}
	p.disks[c.FileSystem] = true
	p.total, p.free = p.total+c.Space.Total, p.free+c.Space.Free
}

var placeColumns = []Column{{">CS", 0}, {">SPACE", 0}, {">FREE", 0}, {">USED", 1}, {">REPLICAS", 2}}

func (p *place) cells() []Cell {
	servers := Cell{fmt.Sprintf("%d of %d", p.up, p.servers), float64(p.servers)}
	return []Cell{servers, amount(p.total), amount(p.free), amount(p.used), number(p.replicas)}
}

func (p *place) row(name string, more ...Cell) Row {
	return Row{slices.Concat([]Cell{label(name)}, p.cells(), more), markLevel(p.up == p.servers)}
}

// tierBlock sums up the space by tier.
func tierBlock(s views.Status) Block {
	tiers, all := map[uint32]*place{}, &place{}
	for _, c := range s.CS {
		if c.Status == "dropped" {
			continue
		}
		if tiers[c.Tier] == nil {
			tiers[c.Tier] = &place{}
		}
		tiers[c.Tier].add(c)
		all.add(c)
	}
	b := Block{Name: "tiers", Columns: slices.Concat([]Column{{"TIER", 0}}, placeColumns, []Column{{">ALLOCATABLE", 0}})}
	for tier := range uint32(4) {
		if p := tiers[tier]; p != nil {
			b.Rows = append(b.Rows, p.row(fmt.Sprint(tier), roomOf(s, func(r views.Room) bool { return r.Tier != nil && *r.Tier == tier })))
		}
	}
	sum := all.row("all", allocatableCell(s.Allocatable))
	b.Sum = &sum
	return b
}

func roomOf(s views.Status, is func(views.Room) bool) Cell {
	if i := slices.IndexFunc(s.Rooms, is); i >= 0 {
		return allocatableCell(&s.Rooms[i].Allocatable)
	}
	return unknown
}

func allocatableCell(a *views.Allocatable) Cell {
	if a == nil {
		return unknown
	}
	return Cell{size.Format(a.Free) + " of " + size.Format(a.Total), float64(a.Free)}
}

// placeBlock sums up the space by room, row, rack and host. It leaves out those of which there is
// only one.
func placeBlock(s views.Status) Block {
	all, parts := &place{}, map[string]*place{}
	var levels [4]int // how many rooms, rows, racks and hosts there are
	for _, c := range s.CS {
		if c.Status == "dropped" {
			continue
		}
		all.add(c)
		for level, path := range pathsTo(c) {
			if parts[path] == nil {
				parts[path] = &place{}
				levels[level]++
			}
			parts[path].add(c)
		}
	}
	b := Block{Name: "places", Columns: slices.Concat([]Column{{"LOCATION", 0}}, placeColumns)}
	byPath := func(a, b string) int { return slices.Compare(strings.Split(a, "/"), strings.Split(b, "/")) }
	for _, path := range slices.SortedFunc(maps.Keys(parts), byPath) {
		level, above := strings.Count(path, "/"), 0
		for _, n := range levels[:level] {
			if n > 1 {
				above++
			}
		}
		if levels[level] > 1 || level == len(levels)-1 {
			name := []string{"room ", "row ", "rack ", ""}[level] + path[strings.LastIndexByte(path, '/')+1:]
			b.Rows = append(b.Rows, parts[path].row(strings.Repeat("  ", above)+name))
		}
	}
	sum := all.row("all")
	b.Sum, b.Note = &sum, domains(s)
	return b
}

// pathsTo returns the room, the row, the rack and the host of a server, each with those above it.
func pathsTo(c views.CS) []string {
	parts := strings.Split(cmp.Or(c.Location, "0.0.0"), ".")
	parts = append(parts, c.HostName())
	out := make([]string, 0, len(parts))
	for i := range parts {
		out = append(out, strings.Join(parts[:i+1], "/"))
	}
	return out
}

// domains tells how much data fit with each failure domain.
func domains(s views.Status) string {
	var parts []string
	for _, r := range s.Rooms {
		if r.Tier == nil && r.Total > 0 {
			parts = append(parts, r.Domain+" "+size.Format(r.Free))
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return "Allocatable by failure domain: " + strings.Join(parts, ", ")
}

// located tells whether an administrator has said where servers are.
func located(s views.Status) bool {
	return slices.ContainsFunc(s.CS, func(c views.CS) bool { return c.Location != "" && c.Location != "0.0.0" })
}
