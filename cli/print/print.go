// Package print formats the output of the commands: tables and lines in the style of other storage
// tools, or JSON.
//
// The text is made from the structs of admin/views alone. Golden files under testdata hold it.
package print

import (
	"encoding/json"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/clipperhouse/displaywidth"
	"github.com/olekukonko/tablewriter"
	"github.com/olekukonko/tablewriter/pkg/twwidth"
	"github.com/olekukonko/tablewriter/renderer"
	"github.com/olekukonko/tablewriter/tw"
)

// JSON writes a view for programs. An empty list is written as a list, not as null.
func JSON(w io.Writer, view any) error {
	if list := reflect.ValueOf(view); list.Kind() == reflect.Slice && list.IsNil() {
		view = []struct{}{}
	}
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	return encoder.Encode(view)
}

// maxRenderedCells bounds the time in tablewriter, which takes ten times as long for a cell as
// padding does. That would add seconds to a list of 100,000 files.
const maxRenderedCells = 20_000

// render returns a line for each row, with the column widths of the whole block.
func (b Block) render(rows []Row) []string {
	if len(rows)*len(b.Columns) <= maxRenderedCells && !slices.ContainsFunc(rows, mismeasured) {
		if lines, err := b.tabulate(rows); err == nil && len(lines) == len(rows) {
			return lines
		}
	}
	return b.pad(rows)
}

// mismeasured reports whether tablewriter would misalign a row. It adds up the widths of code
// points, which is wrong for composed emoji, and lets the locale widen the bars of graphs.
func mismeasured(r Row) bool {
	return slices.ContainsFunc(r.Cells, func(c Cell) bool { return twwidth.WidthNoCache(c.Text) != displaywidth.String(c.Text) })
}

func (c Column) align() tw.Align {
	if strings.HasPrefix(c.Title, ">") {
		return tw.AlignRight
	}
	return tw.AlignLeft
}

// tabulate renders rows with tablewriter, without borders.
func (b Block) tabulate(rows []Row) ([]string, error) {
	style := tw.CellConfig{
		Formatting: tw.CellFormatting{AutoWrap: tw.WrapNone},
		Padding:    tw.CellPadding{Global: tw.Padding{Right: " ", Overwrite: true}},
	}
	widths := tw.NewMapper[int, int]()
	for i, width := range b.widths() {
		widths[i] = width + 1
		style.Alignment.PerColumn = append(style.Alignment.PerColumn, b.Columns[i].align())
	}
	var text strings.Builder
	plain := tw.Rendition{Borders: tw.BorderNone, Settings: tw.Settings{Lines: tw.LinesNone, Separators: tw.SeparatorsNone}}
	table := tablewriter.NewTable(&text, tablewriter.WithRenderer(renderer.NewBlueprint(plain)), tablewriter.WithRowConfig(style),
		tablewriter.WithColumnWidths(widths), tablewriter.WithTrimSpace(tw.Off), tablewriter.WithTrimLine(tw.Off))
	for _, r := range rows {
		cells := make([]string, len(b.Columns))
		for i, c := range r.Cells {
			cells[i] = c.Text
		}
		if err := table.Append(cells); err != nil {
			return nil, err
		}
	}
	err := table.Render()
	return strings.Split(strings.TrimSuffix(text.String(), "\n"), "\n"), err
}

// pad returns the same lines as tabulate.
func (b Block) pad(rows []Row) []string {
	widths, lines := b.widths(), make([]string, len(rows))
	var line []byte
	for n, r := range rows {
		line = line[:0]
		for i, c := range r.Cells {
			if fill := widths[i] - displaywidth.String(c.Text); b.Columns[i].align() == tw.AlignRight {
				line = append(append(line, strings.Repeat(" ", fill)...), c.Text...)
			} else {
				line = append(append(line, c.Text...), strings.Repeat(" ", fill)...)
			}
			line = append(line, ' ')
		}
		lines[n] = string(line)
	}
	return lines
}
