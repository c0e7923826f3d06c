package print

import (
	"fmt"
	"strconv"
	"strings"

	"pstorage/admin/size"
	"pstorage/meta/metapb"
)

// IO is what was done over the last 20 s, on average. Rates are per second, times in seconds.
type IO struct {
	ReadBytes  uint64  `json:"read_bytes"`
	WriteBytes uint64  `json:"write_bytes"`
	Reads      float64 `json:"reads"`
	Writes     float64 `json:"writes"`
	Flushes    float64 `json:"flushes"`
	Latency    float64 `json:"latency_seconds"`
	LatencyMax float64 `json:"latency_max_seconds"`
}

func newIO(io *metapb.IO) *IO {
	if io == nil {
		return nil
	}
	return &IO{io.GetReadBytes(), io.GetWriteBytes(), round(io.GetReads()), round(io.GetWrites()), round(io.GetFlushes()),
		float64(io.GetLatencyUs()) / 1e6, float64(io.GetLatencyMaxUs()) / 1e6}
}

// round keeps two digits after the point, so that JSON has none that mean nothing.
func round(n float32) float64 {
	r, _ := strconv.ParseFloat(strconv.FormatFloat(float64(n), 'f', 2, 32), 64)
	return r
}

// String is the line of stat.
func (io *IO) String() string {
	return fmt.Sprintf("read %s/s (%.0f ops/s), write %s/s (%.0f ops/s), %s ms",
		size.Format(io.ReadBytes), io.Reads, size.Format(io.WriteBytes), io.Writes, io.latencies().Text)
}

// ioColumns are READ to IOLAT of clients and volumes.
var ioColumns = []Column{{">READ", 0}, {">WRITE", 0}, {">RD_OPS", 1}, {">WR_OPS", 1}, {">FSYNCS", 2}, {">IOLAT(ms)", 0}}

func (io *IO) cells() []Cell {
	if io == nil {
		return []Cell{unknown, unknown, unknown, unknown, unknown, unknown}
	}
	speed := func(n uint64) Cell { return Cell{size.Format(n) + "/s", float64(n)} }
	rate := func(n float64) Cell { return Cell{strconv.FormatFloat(n, 'f', 0, 64), n} }
	return []Cell{speed(io.ReadBytes), speed(io.WriteBytes), rate(io.Reads), rate(io.Writes), rate(io.Flushes), io.latencies()}
}

// traffic orders the busiest first.
func (io *IO) traffic() uint64 {
	if io == nil {
		return 0
	}
	return io.ReadBytes + io.WriteBytes + uint64(io.Reads+io.Writes+io.Flushes)
}

// latencies returns the average and the longest time of requests, in milliseconds.
func (io *IO) latencies() Cell {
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

// Activity is what a chunk server and its disk did over the last 20 s.
type Activity struct {
	IO
	Disk      *DiskLoad `json:"disk,omitempty"`    // absent: its system has no figures of the disk
	Unaligned float64   `json:"unaligned_writes"`  // per second, that begin or end within a block of 4 KiB
	Rewritten float64   `json:"read_modify_write"` // of these, those for which the rest of the block was read
}

// DiskLoad is what the operating system reports of a disk.
type DiskLoad struct {
	Busy       float64 `json:"busy"`  // share of the time, between 0 and 1
	Queue      float64 `json:"queue"` // transfers at a time
	Read       float64 `json:"read_seconds"`
	Write      float64 `json:"write_seconds"`
	ReadBytes  uint64  `json:"read_bytes"`
	WriteBytes uint64  `json:"write_bytes"`
}

func newActivity(a *metapb.Activity) *Activity {
	if a == nil {
		return nil
	}
	out := &Activity{Unaligned: round(a.GetUnaligned()), Rewritten: round(a.GetRewritten())}
	if io := newIO(a.GetIo()); io != nil {
		out.IO = *io
	}
	if d := a.GetDisk(); d != nil {
		out.Disk = &DiskLoad{round(d.GetBusy()), round(d.GetQueue()), float64(d.GetReadUs()) / 1e6, float64(d.GetWriteUs()) / 1e6, d.GetReadBytes(), d.GetWriteBytes()}
	}
	return out
}

// cells returns IOWAIT, IOLAT and QDEPTH, then RMW and JRMW.
func (a *Activity) cells() (load, unaligned []Cell) {
	if a == nil {
		return []Cell{unknown, unknown, unknown}, []Cell{unknown, unknown}
	}
	busy, queue := unknown, unknown
	if d := a.Disk; d != nil {
		busy, queue = Cell{fmt.Sprintf("%.0f%%", d.Busy*100), d.Busy}, Cell{fmt.Sprintf("%.1f", d.Queue), d.Queue}
	}
	rate := func(n float64) Cell { return Cell{fmt.Sprintf("%.0f/s", n), n} }
	return []Cell{busy, a.latencies(), queue}, []Cell{rate(a.Rewritten), rate(a.Unaligned)}
}
