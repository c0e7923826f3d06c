package top

import (
	"slices"
	"strings"

	"github.com/clipperhouse/displaywidth"

	"pstorage/admin/views"
	"pstorage/cli/print"
)

// fewest is how many rows a table shows at least, if it is shown.
const fewest = 3

// share divides the lines of a screen among tables: how many each gets below its title; 0: it is
// not shown. The chosen one gets what it needs first; the others get equal shares. Each table takes
// so many lines besides.
func share(space, besides int, all []print.Block, chosen int) []int {
	got, want := make([]int, len(all)), make([]int, len(all))
	for i, b := range all {
		want[i] = len(b.Rows) + b.Below()
	}
	give := func(i, limit int) {
		if n := min(want[i], limit, space-besides); got[i] == 0 && n > 0 && (n == want[i] || n >= min(fewest, limit)) {
			got[i], space = n, space-n-besides
		}
	}
	if chosen >= 0 {
		give(chosen, space)
	}
	for i, b := range all {
		give(i, fewest+b.Below())
	}
	for more := true; more && space > 0; {
		more = false
		for i := range all {
			if got[i] > 0 && got[i] < want[i] && space > 0 {
				got[i], space, more = got[i]+1, space-1, true
			}
		}
	}
	return got
}

// wrap breaks a line that is wider than the screen between words.
func wrap(l print.Line, width int) (out []print.Line) {
	indent := strings.Repeat(" ", len(l.Text)-len(strings.TrimLeft(l.Text, " "))+4)
	for line := l.Text; ; {
		head := cut(line, width)
		if head == line {
			return append(out, print.Line{Text: line, Level: l.Level})
		}
		if at := strings.LastIndexByte(head, ' '); at > len(indent) {
			head = head[:at]
		}
		out = append(out, print.Line{Text: strings.TrimRight(head, " "), Level: l.Level})
		line = indent + strings.TrimLeft(line[len(head):], " ")
		if width <= 2*len(indent) {
			return out // nobody can read that
		}
	}
}

// fold breaks the texts of a table's last column that do not fit the screen into several rows.
func fold(b print.Block, width int) print.Block {
	last, rows := len(b.Columns)-1, b.Rows
	width = max(width-b.Start(last), 1)
	b.Rows = nil
	for _, r := range rows {
		cells := slices.Clone(r.Cells)
		for _, l := range wrap(print.Line{Text: cells[last].Text}, width) {
			cells[last].Text = l.Text
			b.Rows = append(b.Rows, print.Row{Cells: cells, Level: r.Level})
			cells = make([]print.Cell, len(cells))
		}
	}
	return b
}

// cut returns as much of the beginning of a text as fits.
func cut(text string, width int) string { return displaywidth.TruncateString(text, width, "") }

// colours are the codes (SGR) of the moods.
var colours = map[print.Level]string{print.Title: "\x1b[7m", print.Good: "\x1b[32m", print.Warn: "\x1b[33m", print.Bad: "\x1b[1;31m"}

// paint joins the lines, each no wider than the screen, with their colours.
func paint(lines []print.Line, width int) string {
	painted := views.Map(lines, func(l print.Line) string {
		text := cut(l.Text, width)
		if l.Level == print.Title {
			text += strings.Repeat(" ", max(width-displaywidth.String(text), 0))
		}
		if colour := colours[l.Level]; colour != "" {
			text = colour + text + "\x1b[m"
		}
		return text
	})
	return strings.Join(painted, "\n")
}
