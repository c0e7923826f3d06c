package top

import (
	"slices"

	tea "charm.land/bubbletea/v2"

	"pstorage/cli/print"
)

// keys explains the keys, in the order in which the help has them.
var keys = []struct{ key, does string }{
	{"v", "show space by tier"},
	{"V", "show details: all problems, replication, files, networks"},
	{"w", "show space by room, row, rack, host and failure domain"},
	{"i", "show writes that are not aligned to 4 KiB (RMW, JRMW)"},
	{"d", "show disks"},
	{"u", "show volumes in use, with their clients and I/O"},
	{"e", "show events with their full text"},
	{"t", "show the last 24 hours: health, load, latency, space"},
	{"Tab", "select and expand a table"},
	{"Arrows", "scroll the table; also PgUp, PgDn, Home, End"},
	{"<, >", "sort the table by another column"},
	{"r", "reverse the sort order"},
	{"Esc", "reset the view"},
	{"?", "show this help"},
	{"q", "quit"},
}

// press handles a key.
func (m Model) press(key string) (tea.Model, tea.Cmd) {
	switch key {
	case "q", "ctrl+c":
		return m, tea.Quit
	case "ctrl+z":
		return m, tea.Suspend
	case "?", "h", "f1":
		m.help = !m.help
		return m, nil
	case "esc":
		m.show, m.detail, m.help, m.table = print.Options{}, false, false, table{}
	case "V":
		m.detail = !m.detail
	case "v":
		m.show.Tiers = !m.show.Tiers
	case "w":
		m.show.Places = !m.show.Places
	case "i":
		m.show.Unaligned = !m.show.Unaligned
	case "d":
		m.show.Disks = !m.show.Disks
	case "u":
		m.show.Volumes = !m.show.Volumes
	case "t":
		m.show.History = !m.show.History
		m.table = choose(print.HistoryBlock, m.show.History)
	case "e":
		m.table = choose(print.EventBlock, m.table.name != print.EventBlock)
	default:
		m.table = m.table.press(key, m.blocks(), m.page())
	}
	m.help = false
	return m, nil
}

// table is the one that the user has chosen.
type table struct {
	name    string // of its block; empty: none
	from    int    // the first row shown
	column  string // by which it is sorted; empty: as it comes
	reverse bool
}

// choose chooses a table that has appeared, so that all of it is seen, or none if it has gone.
func choose(name string, shown bool) table {
	if shown {
		return table{name: name}
	}
	return table{}
}

// press handles a key for the chosen table, or for the longest one if none is. It ignores keys that
// mean nothing.
func (t table) press(key string, all []print.Block, page int) table {
	if len(all) == 0 {
		return t
	}
	at := t.index(all)
	switch key {
	case "tab":
		return table{name: all[(at+1)%len(all)].Name}
	case "shift+tab":
		return table{name: all[(max(at, 0)+len(all)-1)%len(all)].Name}
	}
	if at < 0 {
		at = longest(all)
	}
	b := all[at]
	now := t
	now.name = b.Name
	switch key {
	case ">", "right":
		now.column = neighbour(b, t.column, 1)
	case "<", "left":
		now.column = neighbour(b, t.column, -1)
	case "r":
		now.reverse = !t.reverse
	default:
		by, scrolls := map[string]int{"up": -1, "k": -1, "down": 1, "j": 1, "pgup": -page, "pgdown": page,
			"space": page, "home": -len(b.Rows), "end": len(b.Rows)}[key]
		if !scrolls {
			return t
		}
		now.from = min(max(t.from+by, 0), max(len(b.Rows)-1, 0))
	}
	return now
}

// index returns the place of the chosen table; negative: none is.
func (t table) index(all []print.Block) int {
	return slices.IndexFunc(all, func(b print.Block) bool { return b.Name == t.name })
}

func longest(all []print.Block) (at int) {
	for i, b := range all {
		if len(b.Rows) > len(all[at].Rows) {
			at = i
		}
	}
	return at
}

// neighbour returns the column beside another one; before the first one there is none, which means
// the order in which the rows come.
func neighbour(b print.Block, column string, by int) string {
	at := b.Column(column) + 1 + by
	if at <= 0 || at > len(b.Columns) {
		return ""
	}
	return b.Columns[at-1].Title
}
