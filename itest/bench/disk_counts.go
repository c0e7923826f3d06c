package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/itest/harness/cluster"
)

// counts are the costs of a run. They depend less on the machine's speed than its rate does.
type counts struct {
	cpu         float64 // microseconds of the daemons, for each request
	switches    float64 // context switches of the whole machine, for each request
	diskReads   float64 // bytes that the daemons read from disk, for each byte read
	diskWrites  float64 // bytes that any process wrote to the disk, for each byte written
	diskFlushes float64 // flushes of the disk's cache by any process, for each write
}

// countNames describes the result of counts.values.
var countNames = []string{"CPU us", "switches", "read B/B", "written B/B", "flushes/write"}

func (c counts) values() []float64 {
	return []float64{c.cpu, c.switches, c.diskReads, c.diskWrites, c.diskFlushes}
}

func (c counts) String() string {
	var parts []string
	for i, value := range c.values() {
		parts = append(parts, fmt.Sprintf("%s %4s", countNames[i], number(value)))
	}
	return strings.Join(parts, "  ")
}

// counts omits diskWrites, which continue after a run.
func (w work) counts(j job) counts {
	return counts{
		cpu:         per(uint64(w.consumed.cpu.Microseconds()), w.requests),
		switches:    per(w.consumed.switches, w.requests),
		diskReads:   per(w.consumed.diskReads, (w.requests-w.writes)*int64(j.block)),
		diskFlushes: per(w.consumed.diskFlushes, w.writes),
	}
}

// per returns a quotient, or 0 if there are no units.
func per(total uint64, units int64) float64 {
	if units == 0 {
		return 0
	}
	return float64(total) / float64(units)
}

// counters are the totals behind counts.
type counters struct {
	cpu                              time.Duration
	switches, diskReads, diskFlushes uint64
}

// counted runs a load, and adds what it has consumed to its result.
func (s *site) counted(load func() (work, error)) (work, error) {
	before, err := s.counters()
	if err != nil {
		return work{}, err
	}
	w, err := load()
	if err != nil {
		return w, err
	}
	after, err := s.counters()
	w.consumed = counters{after.cpu - before.cpu, after.switches - before.switches,
		after.diskReads - before.diskReads, after.diskFlushes - before.diskFlushes}
	return w, err
}

func (s *site) counters() (total counters, err error) {
	total.diskFlushes = s.diskStatistic(flushesField)
	total.switches, err = contextSwitches()
	for _, pid := range s.pids() {
		usage, usageErr := cluster.UsageOf(pid)
		io, ioErr := procFields(pid, "io")
		total.cpu, total.diskReads, err = total.cpu+usage.CPU, total.diskReads+io["read_bytes"], errors.Join(err, usageErr, ioErr)
	}
	return total, err
}

func contextSwitches() (count uint64, err error) {
	text, err := os.ReadFile("/proc/stat")
	if err == nil {
		_, rest, _ := strings.Cut(string(text), "\nctxt ")
		_, err = fmt.Sscan(rest, &count)
	}
	return count, err
}

// The format of a block device's stat file.
const (
	sectorsWrittenField = 6
	flushesField        = 15
	sectorSize          = 512
)

// diskStatistic returns a counter of the site's first disk, or 0 if the kernel does not have it.
func (s *site) diskStatistic(field int) (value uint64) {
	dir := s.dir
	if len(s.disks) > 0 {
		dir = s.disks[0].Dir
	}
	var info unix.Stat_t
	if unix.Stat(dir, &info) != nil {
		return 0
	}
	device := fmt.Sprintf("/sys/dev/block/%d:%d/", unix.Major(info.Dev), unix.Minor(info.Dev))
	if _, err := os.Stat(device + "partition"); err == nil {
		device += "../" // Flushes are counted for whole disks.
	}
	text, _ := os.ReadFile(device + "stat")
	if fields := strings.Fields(string(text)); len(fields) > field {
		value, _ = strconv.ParseUint(fields[field], 10, 64)
	}
	return value
}
