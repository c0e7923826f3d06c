package targets

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/events"
)

// The console takes a LUN offline temporarily to roll it back. The deadline needs no coordination
// with that: a rollback is one command, which the state machine refuses once the LUN is online.
const (
	// offlineTimeout is how long a LUN stays temporarily offline. It leaves time for the rollback
	// after a client has waited 30 s for the target's host.
	offlineTimeout = time.Minute
	// expiryInterval is how often the deadlines are checked.
	expiryInterval = time.Second
	// clockInterval is how often the clock is stored while a deadline is pending, so that changes of
	// leader cannot postpone it indefinitely.
	clockInterval = 2 * time.Second
)

// Clock is the request clock, which does not depend on the servers' dates.
type Clock interface {
	Now() time.Duration
	// Store commits the time, so that the next leader continues from it.
	Store(context.Context)
}

// Start brings temporarily offline LUNs online at their deadlines, until the context ends. Call it
// before the first request.
func (s *Service) Start(ctx context.Context, clock Clock) {
	s.clock = clock
	go retry.Every(ctx.Done(), expiryInterval, nil, func() { s.expire(ctx) })
}

// setOffline changes the state of a LUN. A temporary change never overrides an administrator's.
func (s *Service) setOffline(l *fsmpb.Lun, offline, temporary bool) {
	if temporary && l.Offline && l.OfflineUntil == 0 {
		return
	}
	if l.Offline, l.OfflineUntil = offline, 0; offline && temporary {
		l.OfflineUntil = int64(s.clock.Now() + offlineTimeout)
	}
}

// isExpired reports whether a LUN is due to come online. A deadline that is too far ahead was set
// by a clock that has not been stored.
func (s *Service) isExpired(l *fsmpb.Lun) bool {
	left := time.Duration(l.OfflineUntil) - s.clock.Now()
	return l.OfflineUntil != 0 && (left <= 0 || left > offlineTimeout)
}

func (s *Service) expire(ctx context.Context) {
	expired, pending, stored := map[string][]uint32{}, false, time.Duration(0)
	_ = s.leader.View(func(v *fsm.View) error { // if that fails, this leader is ending
		stored = v.RequestLog().Newest
		for _, t := range v.Targets() {
			for _, l := range t.Luns {
				if pending = pending || l.OfflineUntil != 0; s.isExpired(l) {
					expired[t.Name] = append(expired[t.Name], l.Number)
				}
			}
		}
		return nil
	})
	for _, name := range slices.Sorted(maps.Keys(expired)) {
		for _, number := range expired[name] {
			s.bringOnline(ctx, name, number)
		}
	}
	if pending && s.clock.Now()-stored >= clockInterval {
		s.clock.Store(ctx)
	}
}

// bringOnline checks the deadline again, because an administrator may have removed it meanwhile.
// After a failure, the next round tries again.
func (s *Service) bringOnline(ctx context.Context, name string, number uint32) {
	var expired bool
	err := s.commit(ctx, name, 0, func(now *current) (*fsmpb.Command, error) {
		l, err := lun(now, number)
		if expired = err == nil && s.isExpired(l); !expired {
			return nil, nil
		}
		next := proto.CloneOf(l)
		next.Offline, next.OfflineUntil = false, 0
		return setLun(now, next), nil
	})
	if err != nil {
		s.log.Warn("cannot bring a temporarily offline LUN online", "target", name, "lun", number, "error", err)
	} else if expired {
		s.leader.Report(events.Event{Code: "target-changed", Objects: []string{name},
			What: fmt.Sprintf("LUN %d was brought back online after an interrupted rollback; check whether it has the snapshot's data", number)})
	}
}
