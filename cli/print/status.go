package print

import (
	"fmt"
	"io"
	"strings"

	"pstorage/admin/views"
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

// StatusText writes the output of stat, with at most so many rows of each table; 0: all. Then
// it leaves out events: a program that searches the text shall find only what holds now.
func StatusText(w io.Writer, s views.Status, limit int) error {
	s = OneLine(s)
	var out strings.Builder
	for _, l := range Summary(s, true) {
		out.WriteString(l.Text + "\n")
	}
	blocks := Blocks(s, Options{Disks: disksDegraded(s)})
	if tiers := tierBlock(s); len(tiers.Rows) > 1 {
		blocks = append(blocks, tiers)
	}
	if places := placeBlock(s); located(s) {
		blocks = append(blocks, places)
	}
	if events := eventBlock(s); limit > 0 && len(events.Rows) > 0 {
		blocks = append(blocks, events)
	}
	for _, b := range blocks {
		out.WriteString("\n")
		if err := b.write(&out, limit); err != nil {
			return err
		}
	}
	_, err := io.WriteString(w, out.String())
	return err
}

// verification explains why volumes cannot be opened.
func verification(s views.Status) string {
	if len(s.Unreported) == 0 {
		return "Recovered: no volume opens before the chunk servers have said what the metadata lack, which they are doing"
	}
	return fmt.Sprintf("Recovered: no volume opens before the chunk servers %s have said what the metadata lack: "+
		"start them, or drop those that are lost for good with rm-cs -f",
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

// writeLost reports how often writes that were not flushed were lost, and how many blocks have no
// good replica. Flushed writes are never lost in the first way.
func writeLost(w io.Writer, losses, blocks uint64) {
	if losses > 0 {
		fmt.Fprintf(w, "Losses: %d times a chunk lost writes that were not flushed, with the power of all its copies\n", losses)
	}
	if blocks > 0 {
		fmt.Fprintf(w, "Lost: %d blocks of 4 KiB were given up: no good copy of them was left\n", blocks)
	}
}
