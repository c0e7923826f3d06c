package targets

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/targetpb"
)

// SetLun changes which initiators see a LUN. Target.enforced says when the others can no longer
// write.
func (s *Service) SetLun(ctx context.Context, in *targetpb.SetLunRequest) (*targetpb.Target, error) {
	return s.change(ctx, in.Name, in.Revision, func(now *current) (*fsmpb.Command, error) {
		l, err := lun(now, in.Number)
		if err == nil && (in.GetOffline() || len(in.Unblock) > 0) {
			err = s.supports(now.Host, now.node, maskLuns)
		}
		if err := cmp.Or(err, s.mayMask(now, in.Mask)); err != nil {
			return nil, err
		}
		next := proto.CloneOf(l)
		if in.Mask != nil || in.Unmask {
			next.Mask = maskIn(in.Mask)
		}
		if in.Offline != nil {
			next.Offline = *in.Offline
		}
		next.Unblocked = withNames(next.Unblocked, in.Unblock)
		return &fsmpb.Command{Command: &fsmpb.Command_SetLun{SetLun: &fsmpb.SetLun{Name: now.Name, Revision: now.Revision, Lun: next}}}, nil
	})
}

// mayMask refuses a mask that the target's hosts cannot enforce.
func (s *Service) mayMask(now *current, mask *targetpb.LunMask) error {
	if mask == nil {
		return nil
	}
	if err := s.supports(now.Host, now.node, maskLuns); err != nil {
		return err
	}
	return s.leader.View(func(v *fsm.View) error {
		for _, access := range mask.Groups {
			g, err := v.HostGroups().Get(access.GetName())
			if err := cmp.Or(err, s.mayLearn(v, now.Target, g.GetAccount())); err != nil {
				return err
			}
		}
		return nil
	})
}

func maskIn(in *targetpb.LunMask) *fsmpb.LunMask {
	if in == nil {
		return nil
	}
	out := &fsmpb.LunMask{}
	for _, g := range in.Groups {
		out.Groups = append(out.Groups, &fsmpb.GroupAccess{Name: g.GetName(), ReadOnly: g.GetReadOnly()})
	}
	return out
}

func maskOut(in *fsmpb.LunMask) *targetpb.LunMask {
	if in == nil {
		return nil
	}
	out := &targetpb.LunMask{}
	for _, g := range in.Groups {
		out.Groups = append(out.Groups, &targetpb.GroupAccess{Name: g.Name, ReadOnly: g.ReadOnly})
	}
	return out
}
