package alarms

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/cli/print"
	"pstorage/itest/harness/eventually"
)

const (
	// Limit is how long the cluster may take to name a cause.
	Limit = 10 * time.Second
	// patience is how long anything is waited for.
	patience = time.Minute
	// pollInterval is the pause between two looks.
	pollInterval = 250 * time.Millisecond
	// firstLines is how many lines of stat count as its first ones.
	firstLines = 10
)

// Fault is something that goes wrong, and the condition that has to be named for it.
type Fault struct {
	Name string
	Code string
	// Begin prepares and does it. It returns what the administrator has to read, and how to repair it.
	Begin func(context.Context, *Site) (says string, repair func() error, err error)
}

// Outcome is how long the cluster took: to name the cause in each place, and to take it back.
type Outcome struct {
	Stat, Top, Event, Gone time.Duration
}

// Slowest returns how long it took until the cause stood in all three places.
func (o Outcome) Slowest() time.Duration { return max(o.Stat, o.Top, o.Event) }

func (o Outcome) String() string {
	return fmt.Sprintf("stat %.1f s, top %.1f s, event %.1f s; gone %.1f s after it was mended",
		o.Stat.Seconds(), o.Top.Seconds(), o.Event.Seconds(), o.Gone.Seconds())
}

// Try does a fault to a healthy cluster, and repairs it.
func (s *Site) Try(ctx context.Context, f Fault) (o Outcome, err error) {
	after, err := s.calm(ctx)
	if err != nil {
		return o, err
	}
	says, repair, err := f.Begin(ctx, s)
	if err != nil {
		return o, err
	}
	began := time.Now()
	err = until(ctx, func() error { return s.look(ctx, f.Code, says, after, began, &o) })
	if err = errors.Join(err, repair()); err != nil {
		return o, err
	}
	began = time.Now()
	err = until(ctx, func() error { return s.gone(ctx, f.Code, after) })
	o.Gone = time.Since(began)
	return o, err
}

// until calls f until it succeeds, and returns its last error if that takes too long.
func until(ctx context.Context, f func() error) error {
	return eventually.Within(ctx, patience, pollInterval, func(context.Context) error { return f() })
}

// calm waits until nothing is wrong, and the log says so. It returns the number of the last event.
func (s *Site) calm(ctx context.Context) (last uint64, err error) {
	err = until(ctx, func() error {
		state, err := s.State(ctx)
		if err != nil || len(state.Conditions) > 0 {
			return errors.Join(err, fmt.Errorf("the cluster is not healthy: %+v", state.Conditions))
		}
		all, err := s.events(ctx, 0)
		for _, e := range all {
			if last = e.Number; e.Stands {
				return fmt.Errorf("an event still stands: %s", print.EventLine(e))
			}
		}
		return err
	})
	return last, err
}

// look notes where the cause is named by now, and returns an error if that is not everywhere.
func (s *Site) look(ctx context.Context, code, says string, after uint64, began time.Time, o *Outcome) error {
	var stat, screen string
	if o.Stat == 0 {
		stat, _ = s.Run(ctx, "stat") // it is asked again
		if lines := strings.Split(stat, "\n"); has(strings.Join(lines[:min(len(lines), firstLines)], "\n"), says) {
			o.Stat = time.Since(began)
		}
	}
	if o.Top == 0 {
		screen, _ = s.tmux(ctx, "capture-pane", "-p")
		if summary, _, _ := strings.Cut(screen, "MDSID"); has(summary, says) {
			o.Top = time.Since(began)
		}
	}
	all, err := s.events(ctx, after)
	if o.Event == 0 && slices.ContainsFunc(all, func(e views.Event) bool { return e.Event == code && e.Severity != "info" && has(e.Message, says) }) {
		o.Event = time.Since(began)
	}
	if min(o.Stat, o.Top, o.Event) == 0 {
		return errors.Join(err, fmt.Errorf("%q is not named everywhere (%v):\n%s\n%s\n%s", says, o, stat, screen, lines(all)))
	}
	return nil
}

// has tells whether a text has a phrase, however its lines are broken.
func has(text, phrase string) bool {
	return strings.Contains(strings.Join(strings.Fields(text), " "), phrase)
}

func lines(all []views.Event) string {
	var out strings.Builder
	for _, e := range all {
		out.WriteString(print.EventLine(e) + "\n")
	}
	return out.String()
}

// gone returns nil if stat has a condition no more, and the log has one line for its beginning and
// one for its end.
func (s *Site) gone(ctx context.Context, code string, after uint64) error {
	state, err := s.State(ctx)
	if err != nil || slices.ContainsFunc(state.Conditions, func(c views.Condition) bool { return c.Condition == code }) {
		return errors.Join(err, fmt.Errorf("it is not gone: %+v", state.Conditions))
	}
	all, err := s.events(ctx, after)
	own := slices.DeleteFunc(slices.Clone(all), func(e views.Event) bool { return e.Event != code })
	if len(own) != 2 || own[0].Ended || !own[1].Ended {
		return errors.Join(err, fmt.Errorf("%s is not one event and its end:\n%s", code, lines(all)))
	}
	return nil
}

// Maintain does what administrators do by plan, and returns the events. None may be an alarm.
func (s *Site) Maintain(ctx context.Context) (string, error) {
	after, err := s.calm(ctx)
	if err != nil {
		return "", err
	}
	stop := s.write("all", 4<<10)
	err = errors.Join(s.upgrade(ctx), s.commands(ctx, "snapshot create all", "set-config mds.wd.verify_chunks=3", "encrypt-data off", "encrypt-data on"), stop())
	if err == nil {
		_, err = s.calm(ctx)
	}
	all, readErr := s.events(ctx, after)
	if slices.ContainsFunc(all, func(e views.Event) bool { return e.Severity != "info" }) {
		err = errors.Join(err, fmt.Errorf("a false alarm:\n%s", lines(all)))
	}
	return lines(all), errors.Join(err, readErr)
}

// rebootTime is how long a host is away.
const rebootTime = 12 * time.Second

// upgrade stops the daemons of each host of a metadata server for a while, the leader's too.
func (s *Site) upgrade(ctx context.Context) error {
	for i := range s.MDS {
		_, errCS := s.CS[i].Stop()
		_, errMDS := s.MDS[i].Stop()
		time.Sleep(rebootTime)
		if err := errors.Join(errCS, errMDS, s.StartMDS(ctx, i), s.StartCS(ctx, i)); err != nil {
			return err
		}
		if _, err := s.calm(ctx); err != nil {
			return err
		}
	}
	return nil
}
