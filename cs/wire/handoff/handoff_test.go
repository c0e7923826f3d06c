package handoff

import (
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var errEnd = errors.New("the connection has ended")

// chore is work that records whether it was done or passed on.
type chore struct {
	takes        time.Duration
	done, passed atomic.Int32
}

func (c *chore) Do() {
	time.Sleep(c.takes)
	c.done.Add(1)
}

func (c *chore) Pass() { c.passed.Add(1) }

func (c *chore) want(t *testing.T, what string, done, passed int32) {
	t.Helper()
	if d, p := c.done.Load(), c.passed.Load(); d != done || p != passed {
		t.Errorf("%s: done %d times, passed on %d times; want %d, %d", what, d, p, done, passed)
	}
}

func TestTheReaderDoesWhatWasLeftToIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pool Team
		if pool.Open(false); pool.Willing() {
			t.Error("a team that reads nothing takes work")
		}
		var early, first, second, late chore
		err := pool.Run(func() error {
			if pool.Take(&early) {
				t.Error("work is taken that nobody has promised to do")
			}
			pool.Open(false)
			if !pool.Take(&first) || !pool.Take(&second) {
				t.Error("no work is taken")
			}
			first.want(t, "before the reader has come to it", 0, 0)
			if err := pool.Work(); err != nil {
				return err
			}
			if pool.Take(&late) {
				t.Error("work is taken after the end of the reader's")
			}
			return errEnd
		})
		if err != errEnd {
			t.Errorf("ended with %v", err)
		}
		first.want(t, "first", 1, 0)
		second.want(t, "second", 1, 0)
	})
}

func TestWhatIsLeftIsPassedOnWhenTheReaderHasToWait(t *testing.T) {
	var pool Team
	var c chore
	_ = pool.Run(func() error {
		pool.Open(false)
		pool.Take(&c)
		pool.Pass()
		if pool.Willing() {
			t.Error("work is taken that the reader will not do")
		}
		return errors.Join(pool.Work(), errEnd)
	})
	c.want(t, "what was left", 0, 1)
}

func TestAReaderThatTakesLongIsRelieved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var relieved atomic.Int32
		pool := Team{Relieved: func() { relieved.Add(1) }}
		slow, next := chore{takes: time.Minute}, chore{}
		began, turns := time.Now(), 0
		err := pool.Run(func() error {
			switch turns++; turns {
			case 1:
				pool.Open(false)
				pool.Take(&slow)
				pool.Take(&next)
				return pool.Work()
			case 2:
				if waited := time.Since(began); waited > 2*tick {
					t.Errorf("somebody reads on after %v", waited)
				}
				if pool.Open(false); pool.Willing() || !pool.Tired() {
					t.Error("work is taken right after a relief")
				}
				time.Sleep((leastRest + 1) * tick)
				if pool.Open(false); !pool.Willing() {
					t.Error("no work is taken for long after a relief")
				}
				return pool.Work()
			}
			return errEnd
		})
		if err != errEnd || relieved.Load() != 1 || turns != 3 {
			t.Errorf("ended with %v after %d turns and %d reliefs", err, turns, relieved.Load())
		}
		next.want(t, "what the reader had not begun", 0, 1)
		time.Sleep(time.Minute)
		slow.want(t, "what the reader was at", 1, 0)
	})
}

// TestOneGoroutineAtATimeHasTheConnection ends blocking sections before, with and after the ticks
// of the timer.
func TestOneGoroutineAtATimeHasTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := rand.New(rand.NewPCG(1, 2))
		var reliefs atomic.Int32
		pool := Team{Relieved: func() { reliefs.Add(1) }}
		var reading atomic.Int32
		var all []*chore
		turns := 0
		err := pool.Run(func() error {
			if reading.Add(1) != 1 {
				t.Error("two goroutines read")
			}
			turns++
			if turns == 10_000 {
				return errEnd
			}
			pool.Open(false)
			for range r.IntN(3) {
				c := &chore{takes: time.Duration(r.IntN(4)) * tick / 2}
				if r.IntN(50) == 0 {
					c.takes *= 4
				}
				if pool.Take(c) {
					all = append(all, c)
				}
			}
			if r.IntN(10) == 0 {
				pool.Pass()
			}
			reading.Add(-1)
			if r.IntN(10) == 0 {
				takes := time.Duration(r.IntN(4)) * tick
				return pool.Blocking(func() { time.Sleep(takes) })
			}
			return pool.Work()
		})
		if err != errEnd || reliefs.Load() == 0 {
			t.Errorf("ended with %v after %d reliefs", err, reliefs.Load())
		}
		time.Sleep(time.Minute)
		for i, c := range all {
			if c.done.Load()+c.passed.Load() != 1 {
				t.Fatalf("chore %d: done %d times, passed on %d times", i, c.done.Load(), c.passed.Load())
			}
		}
	})
}

func TestATeamThatIsRelievedOftenRestsLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pool Team
		rests, slow := []time.Duration{}, 12
		err := pool.Run(func() error {
			began := time.Now()
			for pool.Tired() {
				time.Sleep(tick)
			}
			if rest := time.Since(began); rest > 0 {
				rests = append(rests, rest)
			}
			if slow--; slow < 0 {
				return errEnd
			}
			return pool.Blocking(func() { time.Sleep(time.Second) })
		})
		if first, last := rests[0], rests[len(rests)-1]; err != errEnd || first > (leastRest+1)*tick || last < (maxRest-1)*tick || last > (maxRest+1)*tick {
			t.Errorf("%v; rested %v", err, rests)
		}
		time.Sleep(time.Minute)
	})
}

func TestNobodyWatchesAnIdleTeam(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pool Team
		turns := 0
		_ = pool.Run(func() error {
			switch turns++; turns {
			case 1:
				return pool.Blocking(func() {})
			case 2:
				time.Sleep((idleTicks + 2) * tick)
				if pool.watched.Load() {
					t.Error("it is still being watched")
				}
				return pool.Blocking(func() { time.Sleep(time.Second) }) // the reader is relieved all the same
			}
			return errEnd
		})
		if turns != 3 {
			t.Errorf("%d turns", turns)
		}
		time.Sleep(time.Minute)
	})
}

func TestATeamIsPatientWithAClientThatWaitsForEachRequest(t *testing.T) {
	var pool Team
	if (*Team)(nil).Patient() {
		t.Error("nobody is")
	}
	turns, patient, last := 0, 0, 0
	_ = pool.Run(func() error {
		turns++
		sole := turns != 500 // then the client sends two requests at a time
		if pool.Open(sole); pool.Patient() {
			if !sole {
				t.Error("patient though there is more to come")
			}
			patient++
			last = turns
		} else if turns > soleEnough && turns < 500 && turns-last > 1 && last != 0 {
			t.Errorf("impatient for long in turn %d", turns)
		}
		if turns == 500+soleEnough {
			return errEnd
		}
		return pool.Work()
	})
	if last != 499 {
		t.Errorf("last patient in turn %d of %d", last, turns)
	}
	if looked := 500 - soleEnough - patient; looked < 500/probeInterval {
		t.Errorf("a client that has changed its habit is looked for %d times in 500 turns", looked)
	}
}
