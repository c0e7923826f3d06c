package print

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"pstorage/admin/size"
	"pstorage/meta/metapb"
)

// Replication is how many copies data have by default.
type Replication struct {
	Norm  uint32 `json:"norm"`
	Limit uint32 `json:"limit"` // with fewer, a chunk takes no writes
	Max   uint32 `json:"max"`   // for how many there are failure domains now; 0: not known
}

func newReplication(r *metapb.Replication) *Replication {
	if r == nil {
		return nil
	}
	return &Replication{r.GetNorm(), r.GetLimit(), r.GetMost()}
}

// Room is how much data fit on one tier, or if copies had to be in other failure domains.
type Room struct {
	Tier   *uint32 `json:"tier,omitempty"` // absent: on all
	Domain string  `json:"failure_domain"`
	Allocatable
}

func newRooms(all []*metapb.Room) []Room {
	out := []Room{}
	for _, r := range all {
		out = append(out, Room{r.Tier, r.GetDomain(), Allocatable{r.GetAvailable(), r.GetCapacity()}})
	}
	return out
}

// place sums up chunk servers: of a tier, or of a part of the topology.
type place struct {
	servers, up       int
	total, free, used uint64
	replicas          uint64
	disks             map[uint64]bool // file systems that are counted already
}

func (p *place) add(c CS) {
	p.servers++
	if c.Status == "active" || c.Status == "releasing" {
		p.up++
	}
	p.used += c.Space.Used
	p.replicas += c.Replicas
	if c.fileSystem != 0 && p.disks[c.fileSystem] {
		return
	}
	if p.disks == nil {
		p.disks = map[uint64]bool{}
	}
	p.disks[c.fileSystem] = true
	p.total, p.free = p.total+c.Space.Total, p.free+c.Space.Free
}

var placeColumns = []Column{{">CS", 0}, {">SPACE", 0}, {">FREE", 0}, {">USED", 1}, {">REPLICAS", 2}}

func (p *place) cells() []Cell {
	servers := Cell{fmt.Sprintf("%d of %d", p.up, p.servers), float64(p.servers)}
	return []Cell{servers, amount(p.total), amount(p.free), amount(p.used), number(p.replicas)}
}

func (p *place) row(name string, more ...Cell) Row {
	mood := Plain
	if p.up < p.servers {
		mood = Warn
	}
	return Row{slices.Concat([]Cell{label(name)}, p.cells(), more), mood}
}

// tierBlock sums up the space by tier.
func (s Status) tierBlock() Block {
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
			b.Rows = append(b.Rows, p.row(fmt.Sprint(tier), s.roomOf(func(r Room) bool { return r.Tier != nil && *r.Tier == tier })))
		}
	}
	sum := all.row("all", s.Allocatable.cell())
	b.Sum = &sum
	return b
}

func (s Status) roomOf(is func(Room) bool) Cell {
	if i := slices.IndexFunc(s.Rooms, is); i >= 0 {
		return s.Rooms[i].Allocatable.cell()
	}
	return unknown
}

func (a *Allocatable) cell() Cell {
	if a == nil {
		return unknown
	}
	return Cell{size.Format(a.Free) + " of " + size.Format(a.Total), float64(a.Free)}
}

// placeBlock sums up the space by room, row, rack and host. It leaves out those of which there is
// only one.
func (s Status) placeBlock() Block {
	all, parts := &place{}, map[string]*place{}
	var levels [4]int // how many rooms, rows, racks and hosts there are
	for _, c := range s.CS {
		if c.Status == "dropped" {
			continue
		}
		all.add(c)
		for level, path := range c.pathsTo() {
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
	b.Sum, b.Note = &sum, s.domains()
	return b
}

// pathsTo returns the room, the row, the rack and the host of a server, each with those above it.
func (c CS) pathsTo() []string {
	parts := strings.Split(cmp.Or(c.Location, "0.0.0"), ".")
	parts = append(parts, cmp.Or(c.Machine, c.Host))
	out := make([]string, 0, len(parts))
	for i := range parts {
		out = append(out, strings.Join(parts[:i+1], "/"))
	}
	return out
}

// domains tells how much data fit with each failure domain.
func (s Status) domains() string {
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
func (s Status) located() bool {
	return slices.ContainsFunc(s.CS, func(c CS) bool { return c.Location != "" && c.Location != "0.0.0" })
}
