package print

import (
	"cmp"
	"slices"

	"pstorage/admin/views"
)

// csFlags returns the letters of the guide. J: the server has a write journal; c: that has nothing
// that is missing in the chunk files; H: its disk has failed requests; h: blocks had bad checksums;
// T: clients get no answer from it.
func csFlags(c views.CS) string {
	var out []byte
	for i, has := range []bool{c.Journal > 0, c.Journal > 0 && c.JournalU == 0, c.DiskErrors > 0, c.Scrubbing.Bad > 0, c.Unanswering} {
		if has {
			out = append(out, "JcHhT"[i])
		}
	}
	return string(out)
}

// csSpace returns the cells of all space and of that which is free. A server that is away has
// reported neither.
func csSpace(c views.CS) []Cell {
	if c.Space.Total == 0 {
		return []Cell{unknown, unknown}
	}
	return []Cell{amount(c.Space.Total), amount(c.Space.Free)}
}

// csBlock lists the chunk servers, those with problems first.
func csBlock(servers []views.CS, unaligned bool) Block {
	b := Block{Name: "chunk servers", Columns: []Column{{">CSID", 0}, {"STATUS", 0}, {">SPACE", 2},
		{">FREE", 1}, {">REPLICAS", 5}, {">IOWAIT", 0}, {">IOLAT(ms)", 0}, {">QDEPTH", 3}}}
	if unaligned {
		b.Columns = append(b.Columns, Column{">RMW", 0}, Column{">JRMW", 0})
	}
	b.Columns = append(b.Columns, []Column{{">TIER", 6}, {">RESYNC", 11}, {">SUSPECT", 12},
		{">ERRORS", 9}, {">DISKERR", 7}, {">BAD", 8}, {"VERIFIED", 14}, {"ADDRESS", 13}, {"HOST", 0}, {"FLAGS", 10}}...)
	servers = slices.Clone(servers)
	slices.SortStableFunc(servers, func(x, y views.CS) int { return cmp.Compare(csOrder(x), csOrder(y)) })
	for _, c := range servers {
		if !c.Present() {
			continue
		}
		load, rmw := activityCells(c.Activity)
		cells := slices.Concat([]Cell{number(c.ID), label(c.State())}, csSpace(c), []Cell{number(c.Replicas)}, load)
		if unaligned {
			cells = append(cells, rmw...)
		}
		b.Rows = append(b.Rows, Row{append(cells, number(c.Tier), amount(c.PulledB), number(c.Unverified),
			number(c.Errors), number(c.DiskErrors), number(c.Scrubbing.Bad),
			Cell{c.Scrubbing.Dates.String(), float64(c.Scrubbing.Oldest)}, label(c.Address), label(c.HostName()), label(csFlags(c))), csLevel(c)})
	}
	return b
}

// worst lists the states of servers with problems, the gravest first.
var worst = []string{"failing", "offline", "inactive", "dropped", "releasing"}

// csOrder puts servers with problems first.
func csOrder(c views.CS) int {
	if i := slices.Index(worst, c.Status); i >= 0 {
		return i
	}
	return len(worst)
}

func csLevel(c views.CS) Level {
	switch c.Status {
	case "active", "releasing":
		return Plain
	case "failing", "offline":
		return Bad
	}
	return Warn
}
