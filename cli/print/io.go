package print

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"pstorage/admin/size"
	"pstorage/admin/views"
)

// ioText is the line of stat.
func ioText(io *views.IO) string {
	return fmt.Sprintf("read %s/s (%.0f IOPS), write %s/s (%.0f IOPS), latency %s ms",
		size.Format(io.ReadBytes), io.Reads, size.Format(io.WriteBytes), io.Writes, latencies(io).Text)
}

// ioColumns are READ to IOLAT of clients and volumes.
var ioColumns = []Column{{">READ", 0}, {">WRITE", 0}, {">RD_OPS", 1}, {">WR_OPS", 1}, {">FSYNCS", 2}, {">IOLAT(ms)", 0}}

func ioCells(io *views.IO) []Cell {
	if io == nil {
		return []Cell{unknown, unknown, unknown, unknown, unknown, unknown}
	}
	speed := func(n uint64) Cell { return Cell{size.Format(n) + "/s", float64(n)} }
	rate := func(n float64) Cell { return Cell{strconv.FormatFloat(n, 'f', 0, 64), n} }
	return []Cell{speed(io.ReadBytes), speed(io.WriteBytes), rate(io.Reads), rate(io.Writes), rate(io.Flushes), latencies(io)}
}

// traffic orders the busiest first.
func traffic(io *views.IO) uint64 {
	if io == nil {
		return 0
	}
	return io.ReadBytes + io.WriteBytes + uint64(io.Reads+io.Writes+io.Flushes)
}

// latencies returns the average and the longest time of requests, in milliseconds.
func latencies(io *views.IO) Cell {
	if io == nil {
		return unknown
	}
	return Cell{milliseconds(io.Latency) + "/" + milliseconds(io.LatencyMax), io.LatencyMax}
}

// milliseconds formats seconds, with a digit after the point if there is one before it.
func milliseconds(seconds float64) string {
	if ms := seconds * 1000; ms < 9.95 {
		return strings.TrimSuffix(strconv.FormatFloat(ms, 'f', 1, 64), ".0")
	}
	return strconv.FormatFloat(seconds*1000, 'f', 0, 64)
}

// activityCells returns IOWAIT, IOLAT and QDEPTH, then RMW and JRMW.
func activityCells(a *views.Activity) (load, unaligned []Cell) {
	if a == nil {
		return []Cell{unknown, unknown, unknown}, []Cell{unknown, unknown}
	}
	busy, queue := unknown, unknown
	if d := a.Disk; d != nil {
		busy, queue = Cell{fmt.Sprintf("%.0f%%", d.Busy*100), d.Busy}, Cell{fmt.Sprintf("%.1f", d.Queue), d.Queue}
	}
	rate := func(n float64) Cell { return Cell{fmt.Sprintf("%.0f/s", n), n} }
	return []Cell{busy, latencies(&a.IO), queue}, []Cell{rate(a.Rewritten), rate(a.Unaligned)}
}

// shortID is how many letters of a client's identity the tables have.
const shortID = 8

// clientBlock lists the clients, the busiest first.
func clientBlock(s views.Status) Block {
	b := Block{Name: "clients", Columns: slices.Concat([]Column{{"CLID", 3}, {">LEASES", 1}}, ioColumns, []Column{{"HOST", 0}})}
	all := slices.Clone(s.InUse)
	slices.SortStableFunc(all, func(x, y views.Client) int { return cmp.Compare(traffic(y.IO), traffic(x.IO)) })
	for _, c := range all {
		b.Rows = append(b.Rows, Row{Cells: slices.Concat([]Cell{label(c.ID[:min(len(c.ID), shortID)]), number(c.Leases)}, ioCells(c.IO), []Cell{label(c.Host)})})
	}
	return b
}

// volumeBlock lists the volumes that are used now, the busiest first.
func volumeBlock(s views.Status) Block {
	type use struct {
		views.ActiveVolume
		host string
	}
	var all []use
	for _, c := range s.InUse {
		for _, v := range c.Volumes {
			all = append(all, use{v, c.Host})
		}
	}
	slices.SortFunc(all, func(x, y use) int {
		return cmp.Or(cmp.Compare(traffic(y.IO), traffic(x.IO)), strings.Compare(x.Name, y.Name))
	})
	b := Block{Name: "volumes in use", Columns: slices.Concat([]Column{{"VOLUME", 0}}, ioColumns, []Column{{"USED BY", 0}})}
	for _, v := range all {
		b.Rows = append(b.Rows, Row{Cells: slices.Concat([]Cell{label(v.Name)}, ioCells(v.IO), []Cell{label(v.host)})})
	}
	return b
}
