package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"pstorage/internal/retry"
)

// Plan says which faults to inject, and when.
type Plan struct {
	Kinds []Kind
	For   time.Duration
	Every time.Duration // from one fault to the next
	Hold  time.Duration // how long each lasts
	Seed  uint64
	Log   func(string) // called with a line for each fault; nil: no log
}

// Injected is a fault that was injected.
type Injected struct {
	Kind    Kind
	Victim  string
	At, End time.Time // End: when the next one began
}

// undoTimeout is how long undoing a fault may take, as a daemon checks its chunks before it is
// ready.
const undoTimeout = 30 * time.Second

// Inject injects one fault after the other, and undoes each, until the time is over or stop is
// closed.
func (l *Lab) Inject(ctx context.Context, p Plan, stop <-chan struct{}) (done []Injected, err error) {
	random := rand.New(rand.NewPCG(p.Seed, 4))
	order := random.Perm(len(p.Kinds))
	for end := time.Now().Add(p.For); time.Now().Before(end) && err == nil; {
		select {
		case <-stop:
			return done, nil
		default:
		}
		// All kinds in random order, then all again in another order, so that chance leaves none
		// out.
		if len(order) == 0 {
			order = random.Perm(len(p.Kinds))
		}
		kind := p.Kinds[order[0]]
		order = order[1:]
		var stroke Injected
		stroke, err = l.inject(ctx, p, kind, random.IntN)
		done = append(done, stroke)
	}
	return done, err
}

// inject injects one fault, undoes it after a while, and waits until the interval is over.
func (l *Lab) inject(ctx context.Context, p Plan, kind Kind, dice func(int) int) (s Injected, err error) {
	v, err := kind.choose(ctx, l, dice)
	if err != nil {
		return s, fmt.Errorf("%s: %w", kind.Name, err)
	}
	s = Injected{Kind: kind, Victim: v.name(), At: time.Now()}
	defer func() { s.End = time.Now() }()
	if p.Log != nil {
		p.Log(fmt.Sprintf("%s: %s", kind.Name, v.name()))
	}
	err = kind.do(ctx, l, v)
	_ = retry.Sleep(ctx, p.Hold) // if the context ends, the fault is undone sooner
	undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	if err = errors.Join(err, kind.undo(undo, l, v)); err != nil {
		return s, fmt.Errorf("%s: %s: %w", kind.Name, v.name(), err)
	}
	_ = retry.Sleep(ctx, time.Until(s.At.Add(p.Every)))
	return s, errors.Join(ctx.Err(), l.allRun())
}

// allRun returns an error if a daemon has ended by itself. Daemons that a fault has killed run
// again by now.
func (l *Lab) allRun() (err error) {
	for _, p := range l.Processes() {
		if p.Ended() {
			err = errors.Join(err, fmt.Errorf("%s has ended by itself", p.Name))
		}
	}
	return err
}
