package print

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pstorage/meta/metapb"
)

// Disk is the view of a physical disk.
type Disk struct {
	Name     string    `json:"name"`
	Host     string    `json:"host_name"`
	Model    string    `json:"model"`
	Serial   string    `json:"serial"`
	Capacity uint64    `json:"capacity"`
	Uses     []DiskUse `json:"uses"`
	Smart    Smart     `json:"smart"`
	// Traffic is absent if the disk's daemons are silent.
	Traffic *DiskTraffic `json:"traffic,omitempty"`
	Slow    bool         `json:"slow"` // much slower than equal disks
}

// DiskUse is what the cluster keeps on a disk.
type DiskUse struct {
	Kind   string `json:"kind"` // chunks, journal, metadata or cache
	Server uint64 `json:"server,omitempty"`
}

// Smart is the health of a disk, by smartctl.
type Smart struct {
	State    string            `json:"state"` // ok, warn, failing or unknown
	Findings []string          `json:"findings"`
	Error    string            `json:"error,omitempty"` // why the last check has no result
	Checked  int64             `json:"checked_unix"`    // of the last result; 0: there is none
	Celsius  *int32            `json:"celsius,omitempty"`
	Wear     *uint32           `json:"wear_percent,omitempty"`
	Defects  map[string]uint64 `json:"defects,omitempty"`
}

// DiskTraffic is what a disk did over the last 20 s.
type DiskTraffic struct {
	Transfers float64 `json:"transfers"` // per second
	Bytes     uint64  `json:"bytes"`     // per second
	Latency   float64 `json:"latency_seconds"`
	Busy      float64 `json:"busy"` // share of the time, between 0 and 1
}

func newDisks(all []*metapb.Disk) (out []Disk) {
	for _, d := range all {
		s := cmp.Or(d.GetSmart(), &metapb.Smart{})
		view := Disk{Name: d.GetName(), Host: d.GetHost(), Model: d.GetModel(), Serial: d.GetSerial(), Capacity: d.GetCapacity(), Uses: []DiskUse{}, Slow: d.GetSlow(),
			Smart: Smart{strings.ToLower(s.State.String()), append([]string{}, s.Findings...), s.Error, s.CheckedUnix, s.Celsius, s.Wear, s.Defects}}
		for _, u := range d.GetUses() {
			view.Uses = append(view.Uses, DiskUse{u.GetKind(), u.GetServer()})
		}
		if t := d.GetTraffic(); t != nil {
			view.Traffic = &DiskTraffic{round(t.GetTransfers()), t.GetBytes(), float64(t.GetLatencyUs()) / 1e6, round(t.GetBusy())}
		}
		out = append(out, view)
	}
	return out
}

func (d Disk) warns() bool { return d.Smart.State == "warn" || d.Smart.State == "failing" }

func (d Disk) mood() Mood {
	switch {
	case d.Smart.State == "failing":
		return Bad
	case d.warns() || d.Slow:
		return Warn
	}
	return Plain
}

// state returns the word for the whole cluster: its health, or "SMART warning" if nothing graver is
// the matter.
func (s Status) state() string {
	if s.Health == "healthy" && slices.ContainsFunc(s.Disks, Disk.warns) {
		return "SMART warning"
	}
	return s.Health
}

// disksAil tells whether stat has a reason to show the disks.
func (s Status) disksAil() bool {
	return slices.ContainsFunc(s.Disks, func(d Disk) bool { return d.mood() != Plain })
}

// diskBlock lists the disks, those with problems first.
func (s Status) diskBlock() Block {
	b := Block{Name: "disks", Note: s.uncheckedDisks(), Columns: []Column{{"DISK", 0}, {"SMART", 0}, {">TEMP", 1}, {">CAPACITY", 2}, {"SERIAL", 0}, {"MODEL", 3}, {"HOST", 0},
		{"USE", 4}, {">IOLAT(ms)", 5}, {">WEAR", 6}}}
	all := slices.Clone(s.Disks)
	slices.SortStableFunc(all, func(x, y Disk) int { return cmp.Compare(y.mood(), x.mood()) })
	for _, d := range all {
		cells := []Cell{label(d.Name), d.smartCell(), optional("%dC", d.Smart.Celsius), amount(d.Capacity), label(cmp.Or(d.Serial, "-")), label(cmp.Or(d.Model, "-")), label(d.Host),
			label(d.uses()), d.latencyCell(), optional("%d%%", d.Smart.Wear)}
		b.Rows = append(b.Rows, Row{cells, d.mood()})
	}
	return b
}

func (d Disk) smartCell() Cell {
	switch {
	case d.warns():
		return Cell{"Warn", float64(d.mood())}
	case d.Smart.State == "ok":
		return label("OK")
	}
	return unknown
}

func (d Disk) latencyCell() Cell {
	if d.Traffic == nil {
		return unknown
	}
	text := milliseconds(d.Traffic.Latency)
	if d.Slow {
		text = "slow " + text
	}
	return Cell{text, d.Traffic.Latency}
}

func optional[N int32 | uint32](format string, n *N) Cell {
	if n == nil {
		return unknown
	}
	return Cell{fmt.Sprintf(format, *n), float64(*n)}
}

// useNames are the short words for uses in the table.
var useNames = map[string]string{"chunks": "cs", "metadata": "mds"}

// uses returns what a disk is used for: "cs 1025, journal 1026 1027". It counts servers that are
// too many to be named.
func (d Disk) uses() string {
	const mostNamed = 3
	var kinds, parts []string
	servers := map[string][]string{}
	for _, u := range d.Uses {
		if kinds = append(kinds, u.Kind); u.Server != 0 {
			servers[u.Kind] = append(servers[u.Kind], fmt.Sprint(u.Server))
		}
	}
	for _, kind := range slices.Compact(kinds) {
		named := servers[kind]
		if len(named) > mostNamed {
			named = []string{fmt.Sprintf("x%d", len(named))}
		}
		parts = append(parts, strings.Join(append([]string{cmp.Or(useNames[kind], kind)}, named...), " "))
	}
	return cmp.Or(strings.Join(parts, ", "), "-")
}

// uncheckedDisks says for how many disks the last check had no result, and why for the first.
func (s Status) uncheckedDisks() string {
	failed := slices.DeleteFunc(slices.Clone(s.Disks), func(d Disk) bool { return d.Smart.Error == "" })
	if len(failed) == 0 {
		return ""
	}
	d, more := failed[0], ""
	if len(failed) > 1 {
		more = fmt.Sprintf(" and %d more", len(failed)-1)
	}
	return fmt.Sprintf("Not checked: %s:%s (%s)%s", d.Host, d.Name, d.Smart.Error, more)
}
