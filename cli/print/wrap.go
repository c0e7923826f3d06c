package print

import (
	"slices"
	"strings"

	"github.com/clipperhouse/displaywidth"
)

// Wrap breaks a line that is wider than the screen between words.
func Wrap(l Line, width int) (out []Line) {
	indent := strings.Repeat(" ", len(l.Text)-len(strings.TrimLeft(l.Text, " "))+4)
	for line := l.Text; ; {
		head := displaywidth.TruncateString(line, width, "")
		if head == line {
			return append(out, Line{Text: line, Level: l.Level})
		}
		if at := strings.LastIndexByte(head, ' '); at > len(indent) {
			head = head[:at]
		}
		out = append(out, Line{Text: strings.TrimRight(head, " "), Level: l.Level})
		line = indent + strings.TrimLeft(line[len(head):], " ")
		if width <= 2*len(indent) {
			return out // nobody can read that
		}
	}
}

// Fold breaks the texts of a table's last column that do not fit the screen into several rows.
func (b Block) Fold(width int) Block {
	last, rows := len(b.Columns)-1, b.Rows
	width = max(width-b.Start(last), 1)
	b.Rows = nil
	for _, r := range rows {
		cells := slices.Clone(r.Cells)
		for _, l := range Wrap(Line{Text: cells[last].Text}, width) {
			cells[last].Text = l.Text
			b.Rows = append(b.Rows, Row{Cells: cells, Level: r.Level})
			cells = make([]Cell, len(cells))
		}
	}
	return b
}

// WrapAll wraps several lines.
func WrapAll(lines []Line, width int) (out []Line) {
	for _, l := range lines {
		out = append(out, Wrap(l, width)...)
	}
	return out
}
