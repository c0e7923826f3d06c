package cs

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/cs/smart"
	"pstorage/cs/wire"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/activity"
)

// meters average what the server and its disk did lately. Only the goroutine that sends heartbeats
// uses them.
type meters struct {
	requests  activity.Meter
	unaligned activity.Window[[2]uint64]
	disk      activity.DiskMeter
	saved     savedSpeed
	stat      string // file with the disk's counters; empty: the system has none
}

// activity returns what the server did lately.
func (s *Server) activity(now time.Time) *metapb.Activity {
	st := s.data.Stats()
	c := activity.Counters{Writes: s.written(), Flushes: st.Ops[wire.OpFlush].Load(), Time: time.Duration(st.Time.Load())}
	for _, op := range []wire.Op{wire.OpRead, wire.OpReadLayer} {
		c.Reads += st.Ops[op].Load()
		c.ReadBytes += st.Bytes[op].Load()
	}
	for _, op := range changing {
		c.WriteBytes += st.Bytes[op].Load()
	}
	out := &metapb.Activity{Io: s.meters.requests.Look(now, c, time.Duration(st.Longest.Swap(0))), Disk: s.meters.load(now)}
	all, rewritten := s.unaligned()
	if before, seconds := s.meters.unaligned.Add(now, [2]uint64{all, rewritten}); seconds > 0 {
		out.Unaligned, out.Rewritten = float32(float64(all-before[0])/seconds), float32(float64(rewritten-before[1])/seconds)
	}
	return out
}

// unaligned counts the writes that began or ended within a block, and those of them for which the
// rest of the block was read.
func (s *Server) unaligned() (all, rewritten uint64) {
	if e, ok := s.engine.(interface{ Unaligned() (uint64, uint64) }); ok {
		return e.Unaligned()
	}
	return 0, 0
}

// watchHealth has the disks watched that have the store and its journal, if there is one.
func (s *Server) watchHealth(store, journal string) {
	if s.cfg.Disks == nil {
		return
	}
	s.cfg.Disks.Watch(smart.Chunks, uint64(s.id.Server), store)
	if journal != "" {
		s.cfg.Disks.Watch(smart.Journal, uint64(s.id.Server), journal)
	}
}

// watchDisk finds the counters of the disk that has the folder.
func (m *meters) watchDisk(folder string) {
	var st unix.Stat_t
	if unix.Stat(folder, &st) == nil {
		m.stat = fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev))
	}
}

// load returns the disk's load, or nil if the system has no counters, as for a file system that is
// not on one disk.
func (m *meters) load(now time.Time) *metapb.DiskLoad {
	if m.stat == "" {
		return nil
	}
	text, err := os.ReadFile(m.stat)
	if err != nil {
		return nil
	}
	return m.disk.Load(now, string(text))
}
