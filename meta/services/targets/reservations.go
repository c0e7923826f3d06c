package targets

import (
	"context"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/targetpb"
)

// LoadReservations returns a volume's reservations as they were last saved. It waits until every
// earlier proposal is applied: a client that has just got the lease must not read an older state,
// and a client whose save was not answered relies on what it reads.
func (s *Service) LoadReservations(ctx context.Context, in *targetpb.LoadReservationsRequest) (*targetpb.Reservations, error) {
	if err := s.leader.Barrier(ctx); err != nil {
		return nil, leader.Status(err)
	}
	var out *targetpb.Reservations
	err := s.leader.View(func(v *fsm.View) error {
		r, err := v.Reservations(in.File)
		if err != nil {
			return err
		}
		out = reservationsOut(r)
		if v.KnowsAllInitiators(in.File) {
			out.Known, out.Former = &targetpb.KnownInitiators{Ports: r.Known}, fsm.FormerInitiators(v, in.File)
		}
		return nil
	})
	if err != nil {
		return nil, leader.Status(err)
	}
	return out, nil
}

// SaveReservations replaces a volume's reservations, for the holder of its lease.
func (s *Service) SaveReservations(ctx context.Context, in *targetpb.SaveReservationsRequest) (*targetpb.Reservations, error) {
	save := &fsmpb.SaveReservations{File: in.File, Revision: in.Revision, State: in.State, Client: in.Client, Epoch: in.Epoch}
	if in.Outsiders != nil {
		save.Outsiders = &fsmpb.OutsiderList{Ports: in.Outsiders.Ports}
	}
	if in.Known != nil {
		save.Known = &fsmpb.KnownInitiators{Ports: in.Known.Ports, More: in.Known.More}
	}
	r, err := s.leader.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SaveReservations{SaveReservations: save}})
	if err != nil {
		return nil, leader.Status(err)
	}
	return reservationsOut(r.(*fsmpb.Reservations)), nil
}

func reservationsOut(r *fsmpb.Reservations) *targetpb.Reservations {
	return &targetpb.Reservations{Revision: r.Revision, State: r.State, Outsiders: r.Outsiders}
}
