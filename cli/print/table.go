package print

import (
	"cmp"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/clipperhouse/displaywidth"

	"pstorage/admin/size"
	"pstorage/admin/views"
)

// Block is a table that stat and top show. The rows that an administrator should see first come
// first.
type Block struct {
	Name    string // what the rows are: "chunk servers"
	Columns []Column
	Rows    []Row
	Sum     *Row   // of all rows; nil: there is none
	Note    string // a sentence below the table; empty: none
}

// Column of a Block.
type Column struct {
	Title string // '>' at the beginning: aligned to the right
	// Yields says which columns a narrow screen leaves out: the highest first, never those with 0.
	Yields int
}

// Row of a Block.
type Row struct {
	Cells []Cell
	Level Level
}

// Cell of a Row. Columns with numbers are sorted by them.
type Cell struct {
	Text   string
	Number float64
}

// Level is the severity of a line, which selects its color.
type Level int

// Levels, in ascending order.
const (
	Plain Level = iota
	Title
	Good
	Warn
	Bad
)

// Line of a screen.
type Line struct {
	Text  string
	Level Level
}

// label returns a cell with a text, which may be a user's.
func label(s string) Cell { return Cell{Text: views.Printable(s)} }

func number[N uint32 | uint64 | int](n N) Cell {
	return Cell{strconv.FormatUint(uint64(n), 10), float64(n)}
}

func amount(n uint64) Cell { return Cell{size.Format(n), float64(n)} }

// unknown is the value that nobody has reported. It is below all others.
var unknown = Cell{"-", -1}

// Fit leaves out columns until the table is no wider than a screen. Those go first that say
// nothing: all rows have 0.
func (b Block) Fit(width int) Block {
	widths, yields := b.widths(), make([]int, len(b.Columns))
	for i, c := range b.Columns {
		if yields[i] = c.Yields; c.Yields > 0 && !slices.ContainsFunc(b.Rows, func(r Row) bool { return r.Cells[i].says() }) {
			yields[i] += len(b.Columns)
		}
	}
	for {
		total, out := -1, 0
		for i, w := range widths {
			total += w + 1
			if yields[i] > yields[out] {
				out = i
			}
		}
		if total <= width || yields[out] == 0 {
			return b
		}
		b, widths, yields = b.without(out), slices.Delete(widths, out, out+1), slices.Delete(yields, out, out+1)
	}
}

// says tells whether a cell has anything but 0.
func (c Cell) says() bool {
	return c.Number > 0 || c.Number == 0 && strings.Trim(c.Text, "0B-") != ""
}

func (b Block) without(column int) Block {
	b.Columns = slices.Delete(slices.Clone(b.Columns), column, column+1)
	b.Rows = slices.Clone(b.Rows)
	for i := range b.Rows {
		b.Rows[i].Cells = slices.Delete(slices.Clone(b.Rows[i].Cells), column, column+1)
	}
	if b.Sum != nil {
		b.Sum = &Row{slices.Delete(slices.Clone(b.Sum.Cells), column, column+1), b.Sum.Level}
	}
	return b
}

// Sorted returns the table with its rows in the order of a column: the highest numbers first, or
// else the letters in their order.
func (b Block) Sorted(column int, reverse bool) Block {
	b.Rows = slices.Clone(b.Rows)
	slices.SortStableFunc(b.Rows, func(x, y Row) int {
		order := cmp.Or(cmp.Compare(y.Cells[column].Number, x.Cells[column].Number), strings.Compare(x.Cells[column].Text, y.Cells[column].Text))
		if reverse {
			return -order
		}
		return order
	})
	return b
}

// Column returns the place of the column with a title; negative: there is none.
func (b Block) Column(title string) int {
	return slices.IndexFunc(b.Columns, func(c Column) bool { return c.Title == title })
}

// Start returns how far from the left a column begins.
func (b Block) Start(column int) (at int) {
	for _, w := range b.widths()[:column] {
		at += w + 1
	}
	return at
}

// Below returns how many lines follow the rows.
func (b Block) Below() (lines int) {
	if b.Sum != nil {
		lines++
	}
	if b.Note != "" {
		lines++
	}
	return lines
}

// Lines returns the table's title, and count rows from one on. The widths are those of all rows, so
// that nothing moves when the table is scrolled.
func (b Block) Lines(from, count int) []Line {
	from = min(max(from, 0), len(b.Rows))
	rows := slices.Concat([]Row{{b.titles(), Title}}, b.Rows[from:min(from+count, len(b.Rows))])
	if b.Sum != nil {
		rows = append(rows, Row{b.Sum.Cells, Plain})
	}
	out := make([]Line, len(rows))
	for i, text := range b.render(rows) {
		out[i] = Line{strings.TrimRight(text, " "), rows[i].Level}
	}
	if b.Note != "" {
		out = append(out, Line{b.Note, Plain})
	}
	return out
}

func (b Block) titles() []Cell {
	return views.Map(b.Columns, func(c Column) Cell { return label(strings.TrimPrefix(c.Title, ">")) })
}

func (b Block) widths() []int {
	widths := make([]int, len(b.Columns))
	widen := func(cells []Cell) {
		for i, c := range cells {
			widths[i] = max(widths[i], displaywidth.String(c.Text))
		}
	}
	widen(b.titles())
	for _, r := range b.Rows {
		widen(r.Cells)
	}
	if b.Sum != nil {
		widen(b.Sum.Cells)
	}
	return widths
}

// write writes at most so many rows, and says how many are left out; 0: all.
func (b Block) write(w io.Writer, limit int) error {
	var out strings.Builder
	shown := len(b.Rows)
	if limit > 0 {
		shown = min(shown, limit)
	}
	for _, l := range b.Lines(0, shown) {
		out.WriteString(l.Text + "\n")
	}
	if left := len(b.Rows) - shown; left > 0 {
		out.WriteString("... and " + strconv.Itoa(left) + " more " + b.Name + " (use top or \"pstorage stat | less\" to see all)\n")
	}
	_, err := io.WriteString(w, out.String())
	return err
}

// Table writes columns that are separated by spaces, without lines. A column whose name begins with
// '>' is aligned to the right.
func Table(w io.Writer, header []string, rows [][]string) error {
	return List(w, header, rows, func(row []string) []string { return row })
}

// List writes a Table with a row for each item.
func List[T any](w io.Writer, header []string, items []T, row func(T) []string) error {
	columns := views.Map(header, func(title string) Column { return Column{Title: title} })
	rows := views.Map(items, func(item T) Row { return Row{Cells: views.Map(row(item), label)} })
	return Block{Columns: columns, Rows: rows}.write(w, 0)
}
