package sim

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/blockdata"
)

// Scripts about the comparison of replicas (R22).

func (s *stage) scrub() views.ScrubResult {
	c := s.adminOn("admin")
	defer c.Close()
	run, err := c.Scrubber().Start(context.Background(), "")
	s.need(err)
	result, err := c.Scrubber().Wait(context.Background(), run.ID, nil)
	s.need(err)
	return result
}

func (s *stage) scrubsClean() {
	if err := admin.ScrubError(s.scrub()); err != nil {
		s.wrong("the scrub fails: %v", err)
	}
}

// scrubbedInFlight: writes have reached two of three replicas for as long as a scrub samples them.
func scrubbedInFlight(s *stage) {
	v := s.volumes[0]
	a := s.open(v, nil)
	a.does(a.writes(0, few...))
	late := s.members(v, 0)[2]
	s.hold(a, late)
	time.AfterFunc(2*time.Second, func() { s.letGo(a, late) })
	a.starts(a.each(few)...)
	s.scrubsClean()
	a.closes()
}

// outvoted: a resync overwrites the only right version of a block after a scrub has found it.
func outvoted(s *stage) {
	v := s.volumes[0]
	right := s.prepared(v, 2)
	a := s.open(v, right)
	for _, c := range s.members(v, 0)[:2] {
		s.replaceFirstBlock(c, v)
	}
	if len(s.scrub().Diverged) != 1 {
		s.need(errors.New("the scrub has not found the block"))
	}
	s.lacks(right)
	a.does(a.writes(0, few[1]))
	s.need(right.back())
	s.until("the replica is resynced", func() bool { return s.isMember(v, 0, right) && s.serves(right, v) })
	a.closes()
	if len(s.scrub().Diverged) != 1 {
		s.wrong("the only right version is forgotten")
		return
	}
	c := s.adminOn("admin")
	defer c.Close()
	plan, err := c.Scrubber().PlanResolve(context.Background(), v.path, nil, right.id)
	s.need(err)
	s.need(c.Scrubber().Resolve(context.Background(), plan))
	s.scrubsClean()
}

func (s *stage) replaceFirstBlock(c *chunkServer, v *volume) {
	data := blockdata.Colliding(1, chunk.BlockSize)
	for k, rec := range s.records() {
		if k.Index == 0 && s.volumeOf(k.File) == v {
			with := store.Replacement{Code: chunk.BlockSum(chunkID(k), 0, data), Data: data, If: func(uint32, []byte) bool { return true }}
			s.need(c.store.ReplaceBlock(chunkID(k), storeapi.Access{Version: rec.Version, Layer: 1, Peer: true}, with))
		}
	}
}

func TestAScrubReconcilesTheWritesOfADeadClient(t *testing.T) {
	playWithoutFindings(t, 1, func(s *stage) {
		halfWritten(s)
		s.scrubsClean()
	})
}

func TestAScrubRepairsACorruptReplicaWithoutADecision(t *testing.T) {
	playWithoutFindings(t, 1, func(s *stage) {
		v := s.volumes[0]
		s.rotAt(s.prepared(v, 0), v, few[1])
		if r := s.scrub(); r.CorruptBlocks == 0 || admin.ScrubError(r) != nil {
			s.wrong("the result is %+v", r)
		}
	})
}

func TestScrubsRaiseNoFalseAlarm(t *testing.T) {
	faults := slices.Concat(ServerFaults, PowerFaults, NetworkFaults, MetaFaults, ClientFaults)
	for name, o := range map[string]Options{
		"faults": {Faults: faults, Snapshots: true, Clones: true},
		"trees":  {Faults: faults, Operations: 100},
	} {
		t.Run(name, func(t *testing.T) {
			for _, seed := range seeds(t, 1) {
				o.Seed, o.Scrubs = seed, true
				report(t, seed, Run(t, o))
			}
		})
	}
}
