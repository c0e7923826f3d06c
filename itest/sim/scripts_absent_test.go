package sim

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/blockstore/block"
	"pstorage/itest/harness/chunkdamage"
	"pstorage/meta/fsm"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
)

// Crashes of all members, after which some stay down.

// cutWithout cuts the power of the holder and of all members of the first chunk but the last
// absent ones, which crash as given and stay down. It returns those.
func (s packStage) cutWithout(a *actor, absent int, power bool) []*chunkServer {
	m := s.members(s.v, 0)
	a.dies(true)
	for i, server := range m {
		s.kill(server, power || i < len(m)-absent)
	}
	time.Sleep(known)
	for _, server := range m[:len(m)-absent] {
		s.need(server.back())
	}
	return m[len(m)-absent:]
}

// servesWithin requires reads and a flushed write of a new holder, and then lets servers rejoin.
func (s packStage) servesWithin(limit time.Duration, absent []*chunkServer) {
	start := time.Now()
	b := s.open(s.v, nil)
	b.does(b.reads(0, few...), b.writes(0, few[0]), b.flush)
	if took := time.Since(start); took > limit {
		s.wrong("the volume served after %v", took)
	}
	for _, server := range absent {
		s.need(server.back())
		s.until("the server is up", func() bool { return s.isUp(server) })
	}
	b.does(b.reads(0, few...))
	b.closes()
	s.readsFrom(s.v, nil)
}

func (s packStage) disableWriteCache() {
	s.configure(map[string]string{"mds.wd.offline_tout": "1h"})
	s.need(s.ask(func(ctx context.Context, admin metapb.MetaClient) error {
		_, err := admin.SetAttributes(ctx, &metapb.SetAttributesRequest{Path: s.v.path, Attributes: &metapb.Attributes{WriteCache: metapb.WriteCacheOff}})
		return err
	}))
}

func TestAVolumeWithoutAWriteCacheServesSoonAfterAPowerCutWithDeadDisks(t *testing.T) {
	for name, c := range map[string]struct {
		absent  int
		prepare func(packStage)
	}{
		"one of three": {1, func(packStage) {}},
		"two of three": {2, func(packStage) {}},
		"one of two": {1, func(s packStage) {
			s.wants(s.v, 2, 2)
			s.until("two replicas are left", func() bool { return len(s.members(s.v, 0)) == 2 })
		}},
		"snapshot": {1, packStage.twoLayers},
		"packed":   {1, func(s packStage) { s.writeAll(); s.pack() }},
	} {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, withPacks(func(s packStage) {
				c.prepare(s)
				s.disableWriteCache()
				a := s.open(s.v, nil)
				time.Sleep(3 * time.Second) // the holder confirms the attribute
				a.does(func() { a.put(few[1]*blockSectors, blockSectors, true) })
				s.servesWithin(25*time.Second, s.cutWithout(a, c.absent, true))
				s.configure(settings)
			}))
		})
	}
}

// The absent member has the unflushed writes. They must not come back with it.
func TestTheOnlyMemberThatKeptItsPowerRejoinsAfterTheTimeout(t *testing.T) {
	playWithoutFindings(t, 1, withPacks(func(s packStage) {
		a := s.open(s.v, nil)
		a.does(a.writes(0, few...))
		s.servesWithin(25*time.Second, s.cutWithout(a, 1, false))
		s.view(func(v *fsm.View) {
			if !slices.Contains(v.LostWrites().Files(), s.v.file) {
				s.wrong("the loss is not reported")
			}
		})
	}))
}

// The third member is only cut off from the cluster, so it returns sound, and the holder survives.
func TestASoundMemberThatWasCutOffDoesNotDivergeFromTheSource(t *testing.T) {
	playWithoutFindings(t, 1, withPacks(func(s packStage) {
		a, m := s.open(s.v, nil), s.members(s.v, 0)
		a.does(a.writes(0, few...))
		s.part(m[2].name, s.metaNames(), true)
		for _, server := range m[:2] {
			s.kill(server, true)
		}
		time.Sleep(known)
		for _, server := range m[:2] {
			s.need(server.back())
		}
		s.until("the member has left", func() bool { return !s.isMember(s.v, 0, m[2]) })
		s.part(m[2].name, s.metaNames(), false)
		s.until("the chunk is whole", func() bool { return len(s.members(s.v, 0)) == 3 })
		a.does(a.reads(0, few...))
	}))
}

// onlyGoodCopyIsAbsent: a flushed block is corrupt, in different ways, in the two members that
// return from a power cut. The third one returns long after the offline timeout.
var onlyGoodCopyIsAbsent = withPacks(func(s packStage) {
	s.whileStopped(s.members(s.v, 0), func() {}) // empties the journals, which would restore the block
	m := s.crashDuringWrite(0)
	for i, server := range m[:2] {
		s.damageFile(server, fsm.ChunkKey{File: s.v.file}, 0, chunkdamage.Named([]string{"data bit flipped", "data sector zeroed"}[i]), few[1])
		s.need(server.back())
	}
	time.Sleep(45 * time.Second)
	s.recoversFrom(m[2:])
})

// initiate writes a block as the SCSI layer does, and lets the holder report to the leader.
func (a *actor) initiate(b int64) {
	a.does(func() {
		o, req := a.begin(b*blockSectors, blockSectors, true)
		req.Flags |= block.ImpliedFUA
		if a.do(req) {
			a.s.history.end(o)
		}
	})
	time.Sleep(3 * time.Second)
}

func TestOnlyCachedWritesMakeAVolumeOfInitiatorsWaitForADeadDisk(t *testing.T) {
	reopen := func(s packStage, a *actor) *actor { a.dies(false); a.leave(); return s.open(s.v, nil) }
	cache := func(_ packStage, a *actor) *actor {
		a.does(a.writes(0, few[1]))
		time.Sleep(4 * time.Second) // the retraction is committed
		a.does(a.writes(0, few[1]))
		return a
	}
	for name, c := range map[string]struct {
		then  func(packStage, *actor) *actor
		loses bool
	}{
		"implied FUA":  {func(_ packStage, a *actor) *actor { return a }, false},
		"cached write": {cache, true},
		"cached write before the retraction": {func(_ packStage, a *actor) *actor {
			a.does(func() { // the history requires that it survives
				o, req := a.begin(few[1]*blockSectors, blockSectors, true)
				if req.Flags = 0; a.do(req) {
					a.s.history.end(o)
				}
			})
			return a
		}, false},
		"failover": {func(s packStage, a *actor) *actor {
			b := reopen(s, a)
			b.does(func() { b.put(few[1]*blockSectors, blockSectors, true) })
			return b
		}, false},
		"successor that caches": {func(s packStage, a *actor) *actor { return cache(s, reopen(s, a)) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, withPacks(func(s packStage) {
				s.configure(map[string]string{"mds.wd.offline_tout": "45s"})
				a := s.open(s.v, nil)
				a.initiate(few[0])
				a.initiate(few[1])
				absent := s.cutWithout(c.then(s, a), 1, true)
				start := time.Now()
				s.until("the member has left", func() bool { return !s.isMember(s.v, 0, absent[0]) })
				if took := time.Since(start); (took > 25*time.Second) != c.loses {
					s.wrong("the chunk has waited for %v", took)
				}
				s.servesWithin(15*time.Second, absent)
				s.view(func(v *fsm.View) {
					if reported := slices.Contains(v.LostWrites().Files(), s.v.file); reported != c.loses {
						s.wrong("a loss is reported: %v", reported)
					}
				})
				s.configure(settings)
			}))
		})
	}
}

func (s packStage) epochOf(volume *volume) (epoch uint64) {
	s.view(func(v *fsm.View) {
		f, err := v.File(volume.file)
		s.need(err)
		epoch = f.Node.Epoch
	})
	return epoch
}

// Snapshots of mirrors and schedules are due after a power cut, when the guests start too.
func TestASnapshotThatWaitsForADeadDiskGivesWayToAGuest(t *testing.T) {
	const frontEndTimeout = 12 * time.Second
	for name, guestDelay := range map[string]time.Duration{"while it pauses": time.Second / 2, "while it closes": 8 * time.Second} {
		t.Run(name, func(t *testing.T) {
			playWithoutFindings(t, 1, withPacks(func(s packStage) {
				s.configure(map[string]string{"mds.wd.offline_tout": "90s"})
				a := s.open(s.v, nil)
				a.does(a.writes(0, few...))
				absent := s.cutWithout(a, 1, true)
				time.Sleep(leader.LeaseTime)
				crashed, operator := s.epochOf(s.v), s.clientOn("operator")
				var snapshot sync.WaitGroup
				snapshot.Go(func() {
					defer operator.Close()
					if _, err := operator.TakeSnapshots(context.Background(), []string{s.v.path[1:]}, admin.SnapshotOptions{}); err == nil {
						s.wrong("a snapshot was taken of an offline chunk")
					}
				})
				time.Sleep(guestDelay)
				if s.epochOf(s.v) != crashed+1 {
					s.wrong("the snapshot has not opened the volume")
				}
				start := time.Now()
				b := s.open(s.v, nil)
				if took := time.Since(start); took >= frontEndTimeout {
					s.wrong("the guest has waited %v to open the volume", took)
				}
				if opens := s.epochOf(s.v) - crashed; opens != 2 {
					s.wrong("the volume was opened %d times; want once for the snapshot and once for the guest", opens)
				}
				snapshot.Wait()
				s.need(absent[0].back())
				b.does(b.reads(0, few...))
				b.closes()
				s.configure(settings)
			}))
		})
	}
}
