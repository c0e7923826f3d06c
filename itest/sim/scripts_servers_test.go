package sim

import (
	"errors"
	"slices"
	"time"

	"pstorage/blockstore"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/store"
)

// Scripts about servers that fail, come back, are rebuilt, and are emptied (R4, R6 to R12).

// lastGood: of two replicas, one has lost power, and the other one cannot be reached for a while.
func lastGood(s *stage) {
	v := s.volumes[1]
	a := s.open(v, nil)
	a.does(a.writes(0, few...))
	m := s.members(v, 0)
	s.part(m[1].name, s.everybody(), true)
	time.Sleep(inactive)
	s.kill(m[0], true)
	s.need(m[0].back())
	time.Sleep(known)
	a.starts(a.writes(0, few[0]))
	time.Sleep(inactive)
}

// confirmed: of two replicas, one has lost power and is away. The process of the other one has died
// and is back.
func confirmed(s *stage) {
	v := s.volumes[1]
	a := s.open(v, nil)
	a.does(a.writes(0, few...))
	m := s.members(v, 0)
	s.kill(m[0], true)
	s.kill(m[1], false)
	time.Sleep(known)
	s.need(m[1].back())
	time.Sleep(inactive)
	s.need(m[0].back())
}

// preferred: one of two replicas has lost power, and the process of the other one has died. Both
// come back.
func preferred(s *stage) {
	v := s.volumes[1]
	a := s.open(v, nil)
	a.does(a.writes(0, few...))
	m := s.members(v, 0)
	s.kill(m[0], true)
	s.kill(m[1], false)
	time.Sleep(known)
	s.need(m[0].back())
	s.need(m[1].back())
}

// setBack: a server's machine is set back to a time before the last writes to a chunk, when the
// chunk was clean. Later an administrator accepts the old copy.
func setBack(s *stage) {
	v := s.volumes[1]
	c := s.prepared(v, 0)
	before := c.disk.Image()
	a := s.open(v, nil)
	a.does(a.writes(0, few...), a.flush)
	a.closes()
	time.Sleep(3 * time.Second) // until the server has recorded that its folder has changed
	s.kill(c, true)
	c.disk.SetBack(before)
	s.need(c.back())
	time.Sleep(inactive + 5*time.Second)
	if s.isUp(c) { // the metadata servers trust the old copy
		return
	}
	s.accept(c, v)
}

// accept accepts a server's old copy, as an administrator does.
func (s *stage) accept(c *chunkServer, v *volume) {
	s.kill(c, false)
	_, err := store.Renounce(c.disk, c.dir+"/store", false)
	s.need(errors.Join(err, c.back()))
	s.until("it is whole again", func() bool { return s.serves(c, v) })
}

// setBackInUse: a site loses power. One server's machine comes back in the state of a moment when a
// chunk was being written, so that no replica of the chunk is known to be whole. Later an
// administrator accepts the old copy. another: the leader changes as well, and the new one must
// still know what the old one was last told.
func setBackInUse(another bool) func(*stage) {
	return func(s *stage) {
		v := s.volumes[1]
		if another {
			time.Sleep(voting)
		}
		a := s.open(v, nil)
		a.does(a.writes(0, few...), a.flush)
		m := s.members(v, 0)
		c := m[0]                           // the source, if it is admitted
		time.Sleep(1500 * time.Millisecond) // until the metadata servers know that the chunk was opened
		before := c.disk.Image()
		for range 30 { // for more than two heartbeats; the chunk stays open, and only its data change
			a.does(a.writes(0, few...), a.flush)
			time.Sleep(100 * time.Millisecond)
		}
		s.kill(c, true)
		s.kill(m[1], true)
		c.disk.SetBack(before)
		if another {
			time.Sleep(3 * time.Second)
			s.newLeader()
		}
		s.need(errors.Join(c.back(), m[1].back()))
		time.Sleep(inactive + 5*time.Second)
		if !s.isUp(c) {
			s.accept(c, v)
		}
		a.does(a.reads(0, few...))
		a.closes()
	}
}

// afterRevert has the ways in which a client may begin to read a server's old data after the
// server's machine was set back, together with its memory: over a new connection, or over one that
// has been idle since before.
var afterRevert = map[string]func(s *stage, v *volume, c *chunkServer, idle *actor, sn *volumeSnapshot) error{
	"a new client opens the volume": func(s *stage, v *volume, c *chunkServer, _ *actor, _ *volumeSnapshot) error {
		a := s.open(v, c)
		a.does(a.reads(0, few...))
		a.closes()
		return nil
	},
	"an idle client opens the volume": func(_ *stage, v *volume, _ *chunkServer, idle *actor, _ *volumeSnapshot) (err error) {
		if idle.user, err = idle.p.open(v.path, stepTimeout, blockstore.OpenOptions{}); err == nil {
			idle.does(idle.reads(0, few...))
			err = idle.dev.Close()
		}
		return err
	},
	"an idle client opens a snapshot": func(_ *stage, _ *volume, _ *chunkServer, idle *actor, sn *volumeSnapshot) error {
		return idle.p.readSnapshot(sn)
	},
}

// reverted: a server's machine is set back, with its memory, to a time before the last writes to a
// chunk. At first it cannot reach the metadata servers, while clients can reach it and read.
func reverted(read func(s *stage, v *volume, c *chunkServer, idle *actor, sn *volumeSnapshot) error) func(*stage) {
	return func(s *stage) {
		v := s.volumes[1]
		c := s.prepared(v, 0)
		idle := s.open(v, c)
		idle.does(idle.reads(0, few...))
		s.need(idle.dev.Close())
		time.Sleep(time.Second)
		now, err := c.snapshot()
		s.need(err)
		time.Sleep(inactive)
		s.until("it goes on", func() bool { return s.isUp(c) })
		a := s.open(v, c)
		a.does(a.writes(0, few...), a.flush, a.reads(0, few...))
		sn, err := s.takeSnapshot(v)
		s.need(err)
		a.closes()
		s.part(c.name, s.metaNames(), true)
		s.part(now.name, s.metaNames(), true) // if the leader knew the server to be down, clients would avoid it
		c.revert(now)
		s.need(read(s, v, c, idle, sn))
		s.part(now.name, s.metaNames(), false)
		s.part(c.name, s.metaNames(), false)
		time.Sleep(inactive)
		if !s.isUp(c) {
			s.accept(c, v)
		}
	}
}

// unverifiedReplica: one of two replicas loses power, and is back at once.
func unverifiedReplica(s *stage) {
	v := s.volumes[1]
	a := s.open(v, nil)
	a.does(a.writes(0, few...))
	c := s.members(v, 0)[0]
	s.kill(c, true)
	s.need(c.back())
	s.until("it is let in", func() bool { return s.isUp(c) }) // before a client finds that the replica is missing
}

// failedSync: a sync fails, and later the machine loses power.
func failedSync(s *stage) {
	v := s.volumes[0]
	a := s.open(v, nil)
	a.does(a.writes(0, few...), a.flush)
	c := s.members(v, 0)[0]
	a.does(a.writes(0, few...))
	s.diskFaults.Store(true)
	s.failOnce(c, disktest.OpSync)
	a.does(a.flush)
	a.closes()
	s.kill(c, true)
	s.need(c.back())
	s.until("it is let in", func() bool { return s.isUp(c) })
}

// lastSync: a sync of the last replica fails. The server that has left comes back only later.
func lastSync(s *stage) {
	s.bypass.Store(new(true)) // or the flush may sync only the journal
	v := s.volumes[1]
	a := s.open(v, nil)
	a.does(a.writes(0, few...), a.flush)
	m := s.members(v, 0)
	s.lacks(m[1])
	a.does(a.writes(0, few...))
	s.until("one replica is left", func() bool { return len(s.record(v, 0).Insync) == 1 })
	s.diskFaults.Store(true)
	s.failOnce(m[0], disktest.OpSync)
	a.going.Go(a.flush) // starts would wait, and could miss the failure
	s.until("it has failed", func() bool { return !s.serves(m[0], v) })
	s.until("it serves again", func() bool { return s.serves(m[0], v) })
	a.does(a.writes(0, few...), a.flush, a.reads(0, few...))
	s.need(m[1].back())
}

// flushed: all replicas lose power after a flush.
func flushed(s *stage) {
	v := s.volumes[1]
	a := s.open(v, nil)
	a.does(a.writes(0, few...), a.flush)
	m := s.members(v, 0)
	s.kill(m[0], true)
	s.kill(m[1], true)
	s.need(errors.Join(m[0].back(), m[1].back()))
}

// flushedWhenIdle is flushed, for a chunk that has left the activity logs.
func flushedWhenIdle(s *stage) {
	s.bypass.Store(new(false))
	v := s.volumes[1]
	a := s.open(v, nil)
	a.does(a.writes(0, few...), a.flush)
	a.closes()
	m := s.members(v, 0)
	a = s.open(v, nil)
	a.does(a.writes(0, few...), a.flush)
	for _, c := range m {
		c.disk.Kill() // at once, before a heartbeat commits the entry
	}
	s.kill(m[0], true)
	s.kill(m[1], true)
	s.need(errors.Join(m[0].back(), m[1].back()))
}

// bypassedAlone is flushed, with writes that bypass the journals.
func bypassedAlone(s *stage) {
	s.bypass.Store(new(true))
	flushed(s)
}

// bypassedOver is bypassedAlone, after the same blocks were written to the journals.
func bypassedOver(s *stage) {
	s.bypass.Store(new(false))
	a := s.open(s.volumes[1], nil)
	a.does(a.writes(0, few...), a.flush)
	s.bypass.Store(new(true))
	a.does(a.writes(0, few...), a.flush)
	m := s.members(s.volumes[1], 0)
	s.kill(m[0], true)
	s.kill(m[1], true)
	s.need(errors.Join(m[0].back(), m[1].back()))
}

// unreported: all replicas lose power after unflushed writes. The holder survives, and then
// flushes.
func unreported(s *stage) {
	v := s.volumes[1]
	a := s.open(v, nil)
	a.does(a.writes(0, few...), a.flush, a.writes(0, few...))
	m := s.members(v, 0)
	s.kill(m[0], true)
	s.kill(m[1], true)
	s.need(errors.Join(m[0].back(), m[1].back()))
	a.does(a.flush, a.reads(0, few...))
	a.closes()
}

// unharmed: the processes of all replicas die, and then the holder flushes.
func unharmed(s *stage) {
	v := s.volumes[1]
	a := s.open(v, nil)
	a.does(a.writes(0, few...))
	m := s.members(v, 0)
	s.kill(m[0], false)
	s.kill(m[1], false)
	s.need(errors.Join(m[0].back(), m[1].back()))
	a.does(a.flush, a.reads(0, few...))
	a.closes()
}

// rotten: blocks of a replica rot, and are then read.
func rotten(s *stage) {
	v := s.volumes[0]
	last := s.prepared(v, 2)
	for _, b := range few {
		s.rotAt(last, v, b)
	}
	a := s.open(v, last)
	a.does(a.reads(0, few...))
	a.closes()
}

// lastOne leaves one of two replicas as the only one in sync. A block of it rots, and a client
// finds that. The other server is away, and has an old replica.
func lastOne(s *stage) (v *volume, away *chunkServer) {
	v = s.volumes[1]
	a := s.open(v, nil)
	a.does(a.writes(0, few...), a.flush)
	m := s.members(v, 0)
	s.lacks(m[1])
	a.does(a.writes(0, few[1:]...), a.flush)
	s.until("it is dropped", func() bool { return !s.isMember(v, 0, m[1]) })
	s.diskFaults.Store(true)
	s.losses.tainted[v.path] = true // until it is repaired, reading the block fails
	s.rotAt(m[0], v, few[0])
	a.does(a.reads(0, few[0]))
	a.closes()
	return v, m[1]
}

// awaited: the only good copy of a block is on a server that is away, and whose replica was
// dropped.
func awaited(s *stage) {
	_, away := lastOne(s)
	time.Sleep(3 * time.Minute)
	s.need(away.back())
}

// givenUp: the other server comes back, and its copy of the block is bad, too. So the block has to
// be given up as lost.
func givenUp(s *stage) {
	v, away := lastOne(s)
	s.losses.gone[v.path] = true
	s.rotAt(away, v, few[0])
	s.need(away.back())
	time.Sleep(2 * time.Minute) // long enough for two repairs
	s.until("it is given up, and the chunk rebuilt", func() bool { return len(s.record(v, 0).Insync) == 2 })
	a := s.open(v, nil)
	a.does(a.reads(0, few...), a.writes(0, few...), a.reads(0, few...), a.flush)
	a.closes()
}

// many are blocks that a rebuild copies one by one.
var many = []int64{0, 2, 4, 6, 8, 10, 12, 14, 16, 18, 20, 22, 24, 26, 28, 30}

// overtaken: while a slow target copies blocks from its source, a client overwrites them.
func overtaken(s *stage) {
	v := s.volumes[0]
	last := s.prepared(v, 2)
	a := s.open(v, nil)
	s.lacks(last)
	a.does(a.writes(0, many...))
	s.until("it is dropped", func() bool { return !s.isMember(v, 0, last) })
	last.slow.set(400 * time.Millisecond)
	s.need(last.back())
	s.until("it is being rebuilt", func() bool { return slices.Contains(s.record(v, 0).Syncing, last.id) })
	time.Sleep(100 * time.Millisecond)
	a.starts(a.each(many)...)
	s.until("it is in sync", func() bool { return s.isMember(v, 0, last) })
	last.slow.set(0)
	a.closes()
}

// unaware: a replica was rebuilt while the holder was idle. The holder's next writes must reach it,
// too.
func unaware(s *stage) {
	v := s.volumes[0]
	last := s.prepared(v, 2)
	a := s.open(v, last)
	s.lacks(last)
	a.does(a.writes(0, few...))
	s.until("it is dropped", func() bool { return !s.isMember(v, 0, last) })
	s.need(last.back())
	s.until("it is in sync", func() bool { return s.isMember(v, 0, last) })
	a.does(a.writes(0, few...))
	other := s.members(v, 0)[1]
	s.kill(other, false)
	a.does(a.writes(0, few[1]), a.reads(0, few...))
	s.need(other.back())
	a.closes()
}

// tooEarly: a holder dies when its writes have reached one of two replicas. At that time a third
// server is back, and its disk is slow.
func tooEarly(s *stage) {
	v := s.volumes[0]
	last := s.prepared(v, 2)
	a := s.open(v, nil)
	s.lacks(last)
	a.does(a.writes(0, many...))
	s.until("it is dropped", func() bool { return !s.isMember(v, 0, last) })
	s.hold(a, s.members(v, 0)[1])
	a.starts(a.each(many)...)
	a.dies(true)
	time.Sleep(4 * time.Second)
	last.slow.set(400 * time.Millisecond)
	s.need(last.back())
	b := s.open(v, nil)
	b.does(b.reads(0, many...))
	s.until("it is in sync", func() bool { return s.isMember(v, 0, last) })
	last.slow.set(0)
	b.closes()
}

// unfinished: a write has reached one of two replicas, from which a third one is then built. The
// first one and the holder die, so no other server knows of the write.
func unfinished(s *stage) {
	v := s.volumes[1]
	first := s.prepared(v, 0)
	a := s.open(v, nil)
	for _, c := range s.servers {
		if c != first {
			s.hold(a, c)
		}
	}
	a.starts(a.each(few)...)
	s.wants(v, 3, 1)
	s.until("a third replica is in sync", func() bool { return len(s.members(v, 0)) == 3 })
	a.dies(true)
	s.kill(first, false)
	b := s.open(v, nil)
	b.does(b.reads(0, few...))
	b.closes()
}

// superfluous: two of three replicas are to be enough. One is removed, and the other servers die
// before the metadata servers hear of the removal.
func superfluous(s *stage) {
	v := s.volumes[0]
	a := s.open(v, nil)
	a.does(a.writes(0, few...), a.flush)
	m := s.members(v, 0)
	for _, c := range s.servers {
		for _, name := range s.metaNames() {
			s.net.lag(c.name, name, 3*time.Second)
		}
	}
	s.wants(v, 2, 1)
	var left []*chunkServer
	s.until("one is removed", func() bool {
		left = slices.DeleteFunc(slices.Clone(m), func(c *chunkServer) bool { return !s.holds(c, v) })
		return len(left) < len(m)
	})
	s.kill(left[0], false)
	s.kill(left[1], false)
	a.starts(a.writes(0, few[1]))
	time.Sleep(time.Second)
	s.need(errors.Join(left[0].back(), left[1].back()))
}
