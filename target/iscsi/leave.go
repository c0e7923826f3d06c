package iscsi

import (
	"context"
	"os"

	"pstorage/cs/wire/polling"
)

// Leave ends the sessions of a target that goes on at another node: each finishes its commands and
// ends. The initiators are not told, and their connections stay open: what they send now is not
// read. They are returned, to be closed once the target's address is gone. Leave returns nil when
// nothing uses the target's volumes any more. If ctx ends first, some sessions may still be ending.
//
// The sessions of a spanning target stay, with the standby paths that Targets describes by then.
func (s *Server) Leave(ctx context.Context, target *TargetInfo) (open []*os.File, err error) {
	if t := s.targetInUse(target.Name); t != nil && target.Spanning {
		if err := t.standBy(ctx); err != nil {
			return nil, err
		}
	} else if t != nil {
		open = t.leaveQuietly((*session).stopGently)
		select {
		case <-t.gone:
		case <-ctx.Done():
			return open, ctx.Err()
		}
	}
	if err := s.haltUnserved(ctx); err != nil {
		return open, err
	}
	return open, s.awaitHalted(ctx, target.Has)
}

// Cut ends the sessions of a target at once, without answers to their commands. It does not wait
// for commands that are at a device. The connections stay open, as those that Leave returns.
func (s *Server) Cut(target string) (open []*os.File) {
	if t := s.targetInUse(target); t != nil {
		open = t.leaveQuietly((*session).kill)
	}
	return open
}

// leaveQuietly has all sessions end in some way, and returns their connections.
func (t *target) leaveQuietly(end func(*session)) (open []*os.File) {
	t.each(func(x *session) {
		if !x.quiet.Swap(true) && !t.info.Load().Spanning { // its initiators should turn to other paths at once
			if file := polling.Duplicate(x.conn); file != nil {
				open = append(open, file)
			}
		}
		end(x)
	})
	return open
}
