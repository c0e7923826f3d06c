package print

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestLargeTablesLookLikeSmallOnes(t *testing.T) {
	text := rapid.StringOfN(rapid.RuneFrom([]rune("aZ0_.- %世界")), 0, 12, -1)
	rapid.Check(t, func(t *rapid.T) {
		var b Block
		for range rapid.IntRange(1, 5).Draw(t, "columns") {
			b.Columns = append(b.Columns, Column{Title: rapid.SampledFrom([]string{"", ">"}).Draw(t, "side") + text.Draw(t, "title")})
		}
		for range rapid.IntRange(0, 5).Draw(t, "rows") {
			var r Row
			for range b.Columns {
				r.Cells = append(r.Cells, label(text.Draw(t, "cell")))
			}
			b.Rows = append(b.Rows, r)
		}
		rows := append([]Row{{Cells: b.titles()}}, b.Rows[:rapid.IntRange(0, len(b.Rows)).Draw(t, "shown")]...)
		if got, err := b.tabulate(rows); err != nil || !slices.Equal(got, b.pad(rows)) {
			t.Fatalf("%q, %v; padded: %q", got, err, b.pad(rows))
		}
	})
}

func TestComposedEmojiStayAligned(t *testing.T) {
	const astronaut = "\U0001F469\u200D\U0001F680" // two columns
	b := Block{Columns: []Column{{Title: "NAME"}, {Title: "N"}}, Rows: []Row{{Cells: []Cell{{Text: astronaut}, number(1)}}}}
	if got, want := b.Lines(0, 1)[1].Text, astronaut+"   1"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
