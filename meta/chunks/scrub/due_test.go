package scrub

import (
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/fsm"
)

// A rebuild that begins and is undone changes a chunk's version. Repair its only replica is then
// repeated soon, and not only after the long pause for chunks whose other members are bad as well.
func TestMendingIsRepeatedSoonWhereMembersHaveChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := fsm.ChunkKey{File: 17}
		e := &Engine{failed: failures{k: {0: {at: time.Now(), version: 8, left: 1}}}}
		changed := &repairJob{key: k, version: 10, last: true}
		syncing := &repairJob{key: k, version: 9}
		time.Sleep(losePause - 1)
		if e.isDue(changed) {
			t.Error("due before the pause is over")
		}
		time.Sleep(time.Nanosecond)
		if !e.isDue(changed) || changed.lose {
			t.Errorf("not due, or to be given up (%t) without having been asked for among these members", changed.lose)
		}
		if e.isDue(syncing) {
			t.Error("due although a replica is being made")
		}
		time.Sleep(repairPause - losePause)
		if !e.isDue(syncing) {
			t.Error("never due")
		}
	})
}

func TestARepairThatCouldNotRunIsRepeatedSoonAndGivesUpNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, m := &Engine{failed: failures{}}, &repairJob{server: 1, last: true}
		e.failed.set(m, failure{at: time.Now()})
		early := e.isDue(m)
		time.Sleep(losePause)
		if early || !e.isDue(m) || m.lose {
			t.Errorf("due at once: %v; after %v: %+v", early, losePause, m)
		}
	})
}

func TestNothingIsGivenUpBeforeEveryMemberHasTriedARepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &Engine{failed: failures{}}
		first := &repairJob{server: 1, beside: []uint32{2}, others: []string{"b"}, last: true}
		second := &repairJob{server: 2, beside: []uint32{1}, others: []string{"a"}, last: true}
		e.hasFailed(first, 3)
		time.Sleep(losePause)
		if e.isDue(first) || !e.isDue(second) || second.lose {
			t.Errorf("after one failure: %+v, %+v", first, second)
		}
		if e.hasFailed(second, 3); !e.isDue(first) || !first.sole {
			t.Errorf("after both failures: %+v", first)
		}
	})
}

func TestAMemberWhoseRepairCannotRunGetsTimeToRecover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &Engine{failed: failures{}}
		corrupt := &repairJob{server: 1, beside: []uint32{2}, others: []string{"b"}, last: true}
		e.hasFailed(corrupt, 3)
		for waited := time.Duration(0); waited <= repairPause; waited += losePause {
			e.hasFailed(&repairJob{server: 2}, 0)
			time.Sleep(losePause)
			if e.isDue(corrupt); corrupt.sole != (waited == repairPause) {
				t.Errorf("after %v, the other member is dropped: %v", waited, corrupt.sole)
			}
		}
	})
}

func TestARepairIsRepeatedWheneverAServerReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, m := &Engine{failed: failures{}}, &repairJob{server: 1}
		e.failed.set(m, failure{at: time.Now(), left: 1, away: 1})
		time.Sleep(2 * losePause)
		if !e.isDue(m) || m.lose {
			t.Errorf("the repair is not due, or gives up blocks: %+v", m)
		}
	})
}
