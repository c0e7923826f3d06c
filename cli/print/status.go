package print

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"pstorage/admin/views"
	"pstorage/internal/english"
)

// scarceShare: space is low when no more than a tenth of the disks is free, as for the metadata
// servers (meta/leader/space_low.go).
const scarceShare = 10

// Options say which tables are shown beside those of the servers and clients.
type Options struct {
	Tiers, Places, Disks, Volumes, History, Events bool
	Unaligned                                      bool // RMW and JRMW of chunk servers
}

// Blocks returns the tables, those that were asked for first. Empty ones are left out.
func Blocks(s views.Status, o Options) (out []Block) {
	add := func(show bool, block func(views.Status) Block) {
		if show {
			if b := block(s); len(b.Rows) > 0 {
				out = append(out, b)
			}
		}
	}
	add(o.History, historyBlock)
	add(o.Tiers, tierBlock)
	add(o.Places, placeBlock)
	add(o.Disks, diskBlock)
	add(o.Volumes, volumeBlock)
	add(true, func(views.Status) Block { return mdsBlock(s.MDS) })
	add(true, func(views.Status) Block { return csBlock(s.CS, o.Unaligned) })
	add(true, clientBlock)
	add(o.Events, eventBlock)
	return out
}

// Screen limits the output of stat. Zero means no limit.
type Screen struct {
	Rows  int // of each table. Without a limit, events are omitted: a script should find only the current state.
	Width int
}

// StatusText writes the output of stat.
func StatusText(w io.Writer, s views.Status, screen Screen) error {
	s = OneLine(s)
	width, narrowed := cmp.Or(screen.Width, math.MaxInt), false
	var out strings.Builder
	for _, l := range WrapAll(slices.Concat(Summary(s, true)), width) {
		out.WriteString(l.Text + "\n")
	}
	for _, all := range statusBlocks(s, screen.Rows > 0) {
		b := all.Fit(width)
		if b.Name == EventBlock {
			b = b.Fold(width)
		}
		narrowed = narrowed || len(b.Columns) < len(all.Columns)
		out.WriteString("\n")
		if err := b.write(&out, screen.Rows); err != nil {
			return err
		}
	}
	if narrowed && screen.Rows > 0 {
		out.WriteString("\nSome columns are hidden. Use --wide to show them.\n")
	}
	_, err := io.WriteString(w, out.String())
	return err
}

// statusBlocks returns the tables of stat.
func statusBlocks(s views.Status, withEvents bool) []Block {
	blocks := Blocks(s, Options{Disks: disksDegraded(s)})
	if tiers := tierBlock(s); len(tiers.Rows) > 1 {
		blocks = append(blocks, tiers)
	}
	if places := placeBlock(s); located(s) {
		blocks = append(blocks, places)
	}
	if events := eventBlock(s); withEvents && len(events.Rows) > 0 {
		blocks = append(blocks, events)
	}
	return blocks
}

// CheckLine returns the one line of stat --check, in the format of monitoring plugins.
func CheckLine(verdict string, s views.Status) string {
	text := fmt.Sprintf("%s: cluster '%s' is %s.", verdict, views.Printable(s.Cluster), strings.Replace(s.State(), "failure", "in failure", 1))
	if s.State() == "unknown" {
		text = fmt.Sprintf("%s: the health of cluster '%s' is not known yet.", verdict, views.Printable(s.Cluster))
	}
	if problems := s.Problems(); len(problems) > 0 {
		p := problems[0]
		if text += " " + p.Text(); p.Worst != p.Severity {
			text += " " + p.Effects[0].Text()
		}
		if len(problems) > 1 {
			text += " (" + english.Count(len(problems)-1, "more problem") + ")"
		}
	}
	return strings.ReplaceAll(text, "|", "/") // "|" would start the performance data
}

// verification explains why volumes cannot be opened.
func verification(s views.Status) string {
	if len(s.Unreported) == 0 {
		return "Recovered: volumes cannot be opened until the metadata has been reconciled with the chunk servers"
	}
	return fmt.Sprintf("Recovered: volumes cannot be opened until these chunk servers report their replicas: %s. Start them, "+
		`or drop permanently lost servers with "pstorage rm-cs -f ID".`,
		strings.Trim(strings.ReplaceAll(fmt.Sprint(s.Unreported), " ", ", "), "[]"))
}

// less returns the number of chunks in a state without those in a graver one, which count in both.
func less(n, graver uint64) uint64 { return n - min(n, graver) }

// chunkShare formats a count with its percentage of all chunks.
func chunkShare(c views.Chunks, n uint64) string {
	percent := uint64(0)
	if c.Total > 0 {
		percent = n * 100 / c.Total
	}
	return fmt.Sprintf("%d (%d%%)", n, percent)
}

// writeLost reports how many blocks have no good replica.
func writeLost(w io.Writer, blocks uint64) {
	if blocks > 0 {
		fmt.Fprintf(w, "Lost: %s of 4 KiB, for which no valid replica was left\n", english.Count(blocks, "block"))
	}
}
