package top

import (
	"fmt"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/cli/print"
)

// stale is how old a picture may be before the screen says so.
const stale = 4 * time.Second

// roomy is the height from which on there are empty lines between tables.
const roomy = 40

// screen returns the lines of the whole screen.
func (m Model) screen() []print.Line {
	if m.help {
		help := m.helpText()
		return help[:min(len(help), m.height)]
	}
	out := m.age()
	if m.at.IsZero() {
		return out
	}
	out = m.summary(out)
	all := m.blocks()
	gap := 0 // lines between tables
	if m.height >= roomy {
		gap = 1
	}
	rows := share(m.height-len(out)-1, gap+1, all, m.table.index(all))
	for i, b := range all {
		if rows[i] > 0 {
			out = append(out, make([]print.Line, gap)...)
			out = append(out, m.draw(b, rows[i])...)
		}
	}
	for len(out) < m.height-1 {
		out = append(out, print.Line{})
	}
	return append(out[:max(m.height-1, 0)], m.bottom(all))
}

// essential is the number of figures, space and I/O, that stay on the screen however many problems
// there are.
const essential = 2

// summary appends the health and the figures to out. If space is short, the problems give way.
func (m Model) summary(out []print.Line) []print.Line {
	health, figures := print.Summary(m.last, m.detail)
	out = append(out, print.WrapAll(health, m.width)...)
	limit := max(m.height/2, m.height-8)
	if m.detail {
		limit = m.height - 1
	}
	if len(out)+len(print.WrapAll(figures, m.width)) > limit {
		figures = figures[:min(len(figures), essential)]
	}
	figures = print.WrapAll(figures, m.width)
	if fits := max(limit-len(figures), 2); len(out) > fits {
		out = append(out[:fits-1], print.Line{Text: fmt.Sprintf("  ... and %d more lines (pstorage stat shows all)", len(out)-fits+1), Level: print.Warn})
	}
	return append(out, figures...)
}

// blocks returns the tables, the chosen one as the user has sorted it. Only if that is the table
// of events does a long message get several lines.
func (m Model) blocks() []print.Block {
	show := m.show
	show.Events = true
	all := print.Blocks(m.last, show)
	if i := m.table.index(all); i >= 0 {
		if at := all[i].Column(m.table.column); at >= 0 {
			all[i] = all[i].Sorted(at, m.table.reverse)
		}
		if all[i].Name == print.EventBlock {
			all[i] = all[i].Fold(m.width)
		}
	}
	return all
}

// age says how old the picture is, if it is not of now, and why.
func (m Model) age() []print.Line {
	now, since := m.now(), m.at
	if m.at.IsZero() {
		since = m.began
	}
	if now.Sub(since) < stale && m.trouble == nil {
		if m.at.IsZero() {
			return []print.Line{{Text: "connecting to the metadata servers of " + m.cluster + " ..."}}
		}
		return nil
	}
	text := fmt.Sprintf("No metadata server has responded for %s", views.Age(now.Sub(since)))
	if !m.at.IsZero() {
		text += fmt.Sprintf("; showing the status as of %s", m.at.Format(time.TimeOnly))
	}
	if m.trouble != nil {
		text += " (" + m.trouble.Error() + ")"
	}
	return print.Wrap(print.Line{Text: text, Level: print.Bad}, m.width)
}

// draw returns a table with so many lines below its title.
func (m Model) draw(b print.Block, lines int) []print.Line {
	from := 0
	if b.Name == m.table.name {
		from = m.table.from
	}
	b = b.Fit(m.width)
	below := b.Below()
	if lines -= below; len(b.Rows) <= lines {
		return b.Lines(0, len(b.Rows))
	}
	lines = max(lines-1, 1) // one says what is left out
	from = min(from, len(b.Rows)-lines)
	out := b.Lines(from, lines)
	more := print.Line{Text: fmt.Sprintf("... %d to %d of %d %s", from+1, from+lines, len(b.Rows), b.Name)}
	if b.Name == print.EventBlock && m.table.name == b.Name {
		more.Text = strings.TrimSuffix(more.Text, b.Name) + "lines"
	}
	return append(out[:1+lines:1+lines], append([]print.Line{more}, out[1+lines:]...)...)
}

// page is how many rows a key for a page scrolls.
func (m Model) page() int { return max(m.height/2, 1) }

func (m Model) bottom(all []print.Block) print.Line {
	text := "?: keys  e: events  Tab: select a table  q: quit"
	if i := m.table.index(all); i >= 0 {
		text = "?: keys  Tab: next table  Esc: back  " + all[i].Name
		if m.table.column != "" {
			text += " by " + strings.TrimPrefix(m.table.column, ">")
		}
	}
	return print.Line{Text: text, Level: print.Title}
}

func (m Model) helpText() []print.Line {
	out := []print.Line{{Text: "pstorage top: live status of cluster " + m.cluster, Level: print.Title}, {}}
	for _, k := range keys {
		out = append(out, print.Wrap(print.Line{Text: fmt.Sprintf("  %-10s %s", k.key, k.does)}, m.width)...)
	}
	return append(out, print.Line{}, print.Line{Text: "Rates and latencies are 20-second averages. \"-\" means not reported."})
}
