package sim

import (
	"time"

	"pstorage/meta/fsm"
)

// snapshotInFlight: a snapshot is requested while a holder's writes have reached two of three
// replicas. All three have the flushed data from before.
func snapshotInFlight(s *stage) {
	v := s.volumes[0]
	a := s.open(v, nil)
	a.does(a.writes(0, few...), a.flush)
	m := s.members(v, 0)
	s.hold(a, m[2])
	a.starts(a.each(few)...)
	var sn *volumeSnapshot
	var err error
	done := make(chan struct{})
	go func() {
		sn, err = s.takeSnapshot(v)
		close(done)
	}()
	time.Sleep(2 * time.Second)       // longer than a snapshot waits for the servers to create their layers
	if isClosed(done) && err == nil { // the snapshot did not wait for the writes
		s.need(s.readSnapshot(sn, m[2].name))
	}
	s.letGo(a, m[2])
	<-done
	s.need(err)
	time.Sleep(time.Second)
	for _, c := range m {
		s.need(s.readSnapshot(sn, c.name))
	}
	a.closes()
}

// unflushedSnapshot: all replicas lose power just after a snapshot was taken.
func unflushedSnapshot(s *stage) {
	v := s.volumes[0]
	a := s.open(v, nil)
	a.does(a.writes(0, few...))
	sn, err := s.takeSnapshot(v)
	s.need(err)
	m := s.members(v, 0)
	for _, c := range m {
		s.kill(c, true)
	}
	a.dies(true)
	for _, c := range m {
		s.need(c.back())
	}
	s.until("the snapshot is read", func() bool { return s.readSnapshot(sn, "") == nil })
}

// busySnapshots: snapshots are taken one after the other while blocks are written all the time. One
// replica dies, and one loses power.
func busySnapshots(s *stage) {
	v := s.volumes[0]
	a := s.open(v, nil)
	a.does(a.writes(0, few...))
	stop := make(chan struct{})
	defer close(stop)
	for _, b := range many {
		a.going.Go(func() {
			for !isClosed(stop) {
				a.writes(0, b)()
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	m := s.members(v, 0)
	for n := range 6 {
		var sn *volumeSnapshot
		s.until("a snapshot is taken", func() (done bool) { // not while a write waits for a dead server
			var err error
			sn, err = s.takeSnapshot(v)
			return err == nil
		})
		switch n {
		case 1:
			s.kill(m[1], false)
		case 2:
			s.need(m[1].back())
		case 3:
			s.kill(m[2], true)
		case 4:
			s.need(m[2].back())
		}
		s.until("the snapshot is read", func() bool { return s.readSnapshot(sn, "") == nil })
	}
}

// lostSnapshot: all replicas lose power when a snapshot was taken but not yet flushed. The holder
// survives.
func lostSnapshot(s *stage) {
	v := s.volumes[0]
	a := s.open(v, nil)
	a.does(a.writes(0, few...))
	m := s.members(v, 0)
	s.hold(a, m...) // the flush
	s.powerBeforeFlush(v, m, func() { time.Sleep(time.Second) }, func() { s.letGo(a, m...) })
	a.does(a.flush)
	a.closes()
}

// tornSnapshot is the same, but a part of the unflushed data is on the disks, so that blocks of the
// frozen layer do not match their checksums.
func tornSnapshot(s *stage) {
	v := s.volumes[0]
	a := s.open(v, nil)
	a.does(a.writes(0, many...), a.flush, a.writes(0, many...))
	m := s.members(v, 0)
	flushes := func(d time.Duration) {
		for _, c := range m {
			c.disk.Forgets(false)
			c.flushes.set(d)
		}
	}
	flushes(time.Minute)
	s.powerBeforeFlush(v, m, func() {
		time.Sleep(time.Second)
		a.does(a.writes(0, 0)) // now each server has a file for the new layer
	}, func() { flushes(0) })
	a.does(a.flush, a.reads(0, many...))
	a.closes()
}

// powerBeforeFlush takes a snapshot, and reads it if it is shown. The members lose power after
// before has returned, and are back when after has.
func (s *stage) powerBeforeFlush(v *volume, m []*chunkServer, before, after func()) {
	var sn *volumeSnapshot
	var err error
	done := make(chan struct{})
	go func() {
		sn, err = s.takeSnapshot(v)
		close(done)
	}()
	before()
	for _, c := range m {
		s.kill(c, true)
	}
	after()
	for _, c := range m {
		s.need(c.back())
	}
	if <-done; err == nil {
		s.until("the snapshot is read", func() bool { return s.readSnapshot(sn, "") == nil })
	}
}

// rebuiltFromInheritedFile: a chunk is rebuilt whose only file has the number of a deleted
// snapshot's layer.
func rebuiltFromInheritedFile(s *stage) {
	v := s.volumes[0]
	last := s.prepared(v, 2)
	a := s.open(v, nil)
	sn, err := s.takeSnapshot(v)
	s.need(err)
	a.closes()
	s.removeSnapshot(sn)
	s.until("the layer is merged", func() bool { return s.unmerged() == "" })
	s.lacks(last)
	s.until("it is replaced", func() bool { return !s.isMember(v, 0, last) && len(s.members(v, 0)) == 3 })
	s.until("the replicas are compared", func() bool { return s.compareLayers(fsm.ChunkKey{File: v.file}, s.record(v, 0)) == nil })
	s.need(last.back())
}
