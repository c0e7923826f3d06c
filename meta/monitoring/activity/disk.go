package activity

import (
	"fmt"
	"time"

	"pstorage/meta/metapb"
)

// DiskMeter measures the load of a disk by the kernel's counters. The zero value is ready for use.
type DiskMeter struct {
	Speed  SpeedMeter // Load updates it
	window Window[diskCounters]
}

// diskCounters are those in a disk's file stat in sysfs, in the kernel's order and units
// (Documentation/block/stat.rst).
type diskCounters struct {
	reads, readsMerged, readSectors, readMs     uint64
	writes, writesMerged, writeSectors, writeMs uint64
	inFlight, busyMs, queueMs                   uint64
}

// sector is the unit of readSectors and writeSectors, whatever the disk's own sectors are.
const sector = 512

// look returns by how much the counters have risen lately, and in how many seconds. ok is false if
// the text has no counters.
func (m *DiskMeter) look(now time.Time, stat string) (rise diskCounters, seconds float64, ok bool) {
	var c diskCounters
	if _, err := fmt.Sscan(stat, &c.reads, &c.readsMerged, &c.readSectors, &c.readMs, &c.writes,
		&c.writesMerged, &c.writeSectors, &c.writeMs, &c.inFlight, &c.busyMs, &c.queueMs); err != nil {
		return rise, 0, false
	}
	b, seconds := m.window.Add(now, c)
	ms := func(now, before uint64) uint64 { return uint64(uint32(now - before)) } // the kernel gives 32 bits of times
	return diskCounters{reads: c.reads - b.reads, readSectors: c.readSectors - b.readSectors, readMs: ms(c.readMs, b.readMs),
		writes: c.writes - b.writes, writeSectors: c.writeSectors - b.writeSectors, writeMs: ms(c.writeMs, b.writeMs),
		busyMs: ms(c.busyMs, b.busyMs), queueMs: ms(c.queueMs, b.queueMs)}, seconds, true
}

// Load returns the disk's load up to now. stat is the present content of its file of that name. It
// returns nil if that has no counters.
func (m *DiskMeter) Load(now time.Time, stat string) *metapb.DiskLoad {
	c, seconds, ok := m.look(now, stat)
	if !ok {
		return nil
	}
	if seconds <= 0 {
		return &metapb.DiskLoad{}
	}
	load := &metapb.DiskLoad{Busy: c.busy(seconds), Queue: float32(float64(c.queueMs) / 1000 / seconds),
		ReadUs: microsEach(c.readMs, c.reads), WriteUs: microsEach(c.writeMs, c.writes),
		ReadBytes: uint64(float64(c.readSectors) * sector / seconds), WriteBytes: uint64(float64(c.writeSectors) * sector / seconds)}
	m.Speed.add(now, load, float64(c.reads+c.writes)/seconds)
	return load
}

// Traffic is Load with reads and writes together. It returns nil at the first look.
func (m *DiskMeter) Traffic(now time.Time, stat string) *metapb.DiskTraffic {
	c, seconds, ok := m.look(now, stat)
	if !ok || seconds <= 0 {
		return nil
	}
	return &metapb.DiskTraffic{Busy: c.busy(seconds), Transfers: float32(float64(c.reads+c.writes) / seconds),
		LatencyUs: microsEach(c.readMs+c.writeMs, c.reads+c.writes), Bytes: uint64(float64(c.readSectors+c.writeSectors) * sector / seconds)}
}

func (c diskCounters) busy(seconds float64) float32 {
	return float32(min(float64(c.busyMs)/1000/seconds, 1))
}

func microsEach(ms, transfers uint64) uint32 { return uint32(min(1000*ms/max(transfers, 1), 1<<32-1)) }
