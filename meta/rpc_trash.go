package meta

import (
	"context"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/services/trash"
)

// trashService answers the calls about the trash.
type trashService struct {
	metapb.UnimplementedTrashServer
	leading *leading
}

func (s trashService) ListTrash(_ context.Context, in *metapb.ListTrashRequest) (out *metapb.ListTrashReply, err error) {
	clock := &s.leading.members.t.clock
	err = s.leading.View(func(v *fsm.View) error {
		out = trash.List(v, in, clock.date(), clock.now())
		return nil
	})
	return out, leader.Status(err)
}

func (s trashService) ForecastTrash(_ context.Context, in *metapb.ForecastTrashRequest) (*metapb.ForecastTrashReply, error) {
	out := &metapb.ForecastTrashReply{}
	err := s.leading.View(func(v *fsm.View) error {
		f, err := v.Lookup(in.Path)
		if err == nil {
			out.LowOnSpace = s.leading.trash.NeedsSpaceOf(v, f.ID)
		}
		return err
	})
	return out, leader.Status(err)
}

func (s trashService) RestoreTrash(ctx context.Context, in *metapb.RestoreTrashRequest) (*metapb.FileInfo, error) {
	f, err := s.leading.RestoreTrash(ctx, in)
	if f.GetTarget() != "" {
		s.leading.targets.Changed()
	}
	return f, err
}

func (s trashService) PurgeTrash(ctx context.Context, in *metapb.PurgeTrashRequest) (*metapb.PurgeTrashReply, error) {
	_, err := s.leading.Purge(ctx, in.Ids)
	return &metapb.PurgeTrashReply{}, leader.Status(err)
}

// momentOf returns the time for a command that can start a retention time in the trash, or else
// nil.
func (t *term) momentOf(c *fsmpb.Command) *fsmpb.Moment {
	if !fsm.MayTrash(c) && c.GetChangeReview().GetAccept() == nil {
		return nil
	}
	return &fsmpb.Moment{Unix: t.clock.date().Unix(), Clock: int64(t.clock.now())}
}

// termClock implements trash.Clock and targets.Clock with the request clock.
type termClock struct{ t *term }

func (c termClock) Now() time.Duration { return c.t.clock.now() }

func (c termClock) Store(ctx context.Context) { c.t.storeClock(ctx, c.Now()) }

func restoreTrashEvent(s *Server, in *metapb.RestoreTrashRequest) events.Event {
	names := named(in.Path)
	if in.Path == "" {
		names = s.trashPaths(in.Id)
	}
	return event("trash-restored", either(in.InPlace, "{was|were} returned to the state before a rollback", "{was|were} restored from the trash"), names...)
}

func purgeTrashEvent(s *Server, in *metapb.PurgeTrashRequest) events.Event {
	if paths := s.trashPaths(in.Ids[:min(len(in.Ids), fsm.MaxPurge)]...); len(paths) > 0 {
		return event("trash-purged", "{was|were} purged from the trash", paths...)
	}
	return events.Event{}
}

// trashPaths returns the names of those entries that exist.
func (s *Server) trashPaths(ids ...uint64) (names []string) {
	_ = s.View(func(v *fsm.View) error { // without a state, the request fails
		for _, id := range ids {
			if e, err := v.Trashed(id); err == nil {
				names = append(names, e.Path[1:])
			}
		}
		return nil
	})
	return names
}
