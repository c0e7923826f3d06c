package top

import (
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

// colours are the codes (SGR) of the moods.
var colours = map[print.Level]string{print.Title: "\x1b[7m", print.Good: "\x1b[32m", print.Warn: "\x1b[33m", print.Bad: "\x1b[1;31m"}

// paint joins the lines, each no wider than the screen, with their colours.
func paint(lines []print.Line, width int) string {
	painted := views.Map(lines, func(l print.Line) string {
		text := displaywidth.TruncateString(l.Text, width, "")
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
