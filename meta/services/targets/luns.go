package targets

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/targetpb"
)

// AddLun makes a LUN and its volume, or makes an existing volume a LUN.
func (s *Service) AddLun(ctx context.Context, in *targetpb.AddLunRequest) (*targetpb.Target, error) {
	if in.Volume != "" {
		return s.addKeptLun(ctx, in)
	}
	writers := exclusion{leader: s.leader}
	defer writers.end()
	return s.change(ctx, in.Name, in.Revision, func(now *current) (*fsmpb.Command, error) {
		if err := s.mayMask(now, in.Mask); err != nil {
			return nil, err
		}
		if now.Enabled && in.Disk != "" {
			if err := writers.begin(ctx, fsm.LUNFiles{Disks: []string{in.Disk}}); err != nil {
				return nil, err
			}
		}
		return &fsmpb.Command{Command: &fsmpb.Command_AddLun{AddLun: &fsmpb.AddLun{
			Name: now.Name, Revision: now.Revision, Number: in.Number, Size: in.Size, BlockSize: in.BlockSize, ReadOnly: in.ReadOnly, Created: time.Now().Unix(),
			Snapshot:   in.Snapshot,
			Disk:       in.Disk,
			Attributes: lunAttributes(in),
			Mask:       maskIn(in.Mask),
		}}}, nil
	})
}

// lunAttributes returns the attributes of a new LUN. The oldest have fields of their own in the
// request, and the chunk size cannot be set.
func lunAttributes(in *targetpb.AddLunRequest) *fsmpb.Attributes {
	a := fsm.AttributesIn(in.Serving)
	a.Norm, a.Min = in.ReplicasNorm, in.ReplicasMin
	a.FailureDomain, a.Tier = in.FailureDomain, in.Tier
	a.ChunkSize = 0
	return a
}

// addKeptLun makes a volume a LUN, unless a client is using it. That client could otherwise go on
// writing, regardless of the target's initiators and reservations.
func (s *Service) addKeptLun(ctx context.Context, in *targetpb.AddLunRequest) (*targetpb.Target, error) {
	if in.Size != 0 || len(in.Snapshot) > 0 || in.Disk != "" {
		return nil, leader.Status(invalid("a LUN on an existing volume takes no size, snapshot or disk"))
	}
	var blocked leaving
	defer blocked.end(false)
	writers := exclusion{leader: s.leader}
	defer writers.end()
	return s.change(ctx, in.Name, in.Revision, func(now *current) (*fsmpb.Command, error) {
		blocked.end(false)
		f, added, err := s.volumeFor(now, in)
		if err != nil || added {
			return nil, err
		}
		if err := s.mayMask(now, in.Mask); err != nil {
			return nil, err
		}
		if now.Enabled { // a writer need not have taken the lease yet
			if err := writers.begin(ctx, fsm.LUNFiles{Volumes: []uint64{f.ID}}); err != nil {
				return nil, err
			}
		}
		end, err := s.leader.Removing(f, func(*fsmpb.Holder) bool { return false })
		if err != nil {
			return nil, err
		}
		blocked = append(blocked, end)
		return &fsmpb.Command{Command: &fsmpb.Command_AddLun{AddLun: &fsmpb.AddLun{Name: now.Name, Revision: now.Revision, Number: in.Number,
			BlockSize: in.BlockSize, ReadOnly: in.ReadOnly, Replaces: in.Replaces, Mask: maskIn(in.Mask),
			Volume: &fsmpb.VolumeEpoch{File: f.ID, Epoch: f.Node.Epoch}}}}, nil
	})
}

// volumeFor returns the volume that is to become a LUN, and whether it is that LUN already.
func (s *Service) volumeFor(now *current, in *targetpb.AddLunRequest) (f *fsm.File, added bool, err error) {
	err = s.leader.View(func(v *fsm.View) (err error) {
		if f, err = v.Lookup(in.Volume); err != nil {
			return err
		}
		l, _ := lun(now, in.Number)
		added = l.GetKept() && l.File == f.ID && l.ReadOnly == in.ReadOnly && l.BlockSize == cmp.Or(in.BlockSize, defaultBlockSize) &&
			proto.Equal(maskOut(l.Mask), in.Mask)
		if added {
			return nil
		}
		return v.CheckKept(now.Target, f, in.Replaces)
	})
	return f, added, err
}

// defaultBlockSize is the block size of a LUN whose request names none.
const defaultBlockSize = 512

// GrowLun grows a LUN's volume, also while it is in use.
func (s *Service) GrowLun(ctx context.Context, in *targetpb.GrowLunRequest) (*targetpb.Target, error) {
	return s.change(ctx, in.Name, in.Revision, func(now *current) (*fsmpb.Command, error) {
		l, err := lun(now, in.Number)
		if err != nil || now.volumes[l.File].Node.Size == in.Size {
			return nil, err
		}
		return &fsmpb.Command{Command: &fsmpb.Command_GrowLun{GrowLun: &fsmpb.GrowLun{
			Name: now.Name, Revision: now.Revision, Number: in.Number, Size: in.Size}}}, nil
	})
}

// RemoveLun deletes a LUN and, unless it is kept, its volume. With force it does so although
// initiators are connected, and use the LUN.
func (s *Service) RemoveLun(ctx context.Context, in *targetpb.RemoveLunRequest) (*targetpb.Target, error) {
	name, err := fsm.TargetName(in.Name)
	if err != nil {
		return nil, leader.Status(err)
	}
	err = s.forget(ctx, name, in.Revision, func(now *current, going *leaving) (*fsmpb.Command, error) {
		l, err := lun(now, in.Number)
		if err == nil {
			err = s.keepsLogins(now, l, nil)
		}
		if err != nil {
			return nil, err
		}
		if now.Enabled && !in.Force {
			if err := s.unconnected(now); err != nil {
				return nil, err
			}
		}
		c := &fsmpb.RemoveLun{Name: now.Name, Revision: now.Revision, Number: in.Number}
		if !l.Kept {
			c.Volume, err = s.judge(now, l, in.Force, going)
		}
		return &fsmpb.Command{Command: &fsmpb.Command_RemoveLun{RemoveLun: c}}, err
	})
	if err != nil {
		return nil, leader.Status(err)
	}
	return s.one(name)
}

func (s *Service) unconnected(now *current) error {
	connected, err := s.connected(now)
	if connected {
		err = refused("initiators are connected to target %s", now.Name)
	}
	return err
}

func lun(now *current, number uint32) (*fsmpb.Lun, error) {
	for _, l := range now.Luns {
		if l.Number == number {
			return l, nil
		}
	}
	return nil, fmt.Errorf("target %s: LUN %d: %w", now.Name, number, fsm.ErrUnknownLUN)
}

// leaving are volumes that are about to be deleted. No client can renew a lease on them until end
// is called.
type leaving []func(gone bool)

func (l *leaving) end(gone bool) {
	for _, end := range *l {
		end(gone)
	}
	*l = nil
}

// forget commits a command that deletes volumes. No client can renew a lease on a volume that plan
// has accepted until it is known whether the volume was deleted.
func (s *Service) forget(ctx context.Context, name string, revision uint64, plan func(*current, *leaving) (*fsmpb.Command, error)) error {
	var going leaving
	err := s.commit(ctx, name, revision, func(now *current) (*fsmpb.Command, error) {
		going.end(false)
		if err := now.at(revision); err != nil {
			return nil, err // before any lease is touched
		}
		return plan(now, &going)
	})
	going.end(err == nil)
	return err
}

// judge decides whether a LUN's volume may be deleted, by the rule in the package comment.
func (s *Service) judge(now *current, l *fsmpb.Lun, force bool, going *leaving) (*fsmpb.VolumeEpoch, error) {
	f := now.volumes[l.File]
	end, err := s.leader.Removing(f, func(h *fsmpb.Holder) bool {
		own, connected := s.served(now, h.Id)
		return own && (force || !connected)
	})
	if err != nil {
		return nil, fmt.Errorf("target %s: LUN %d: %w", now.Name, l.Number, err)
	}
	*going = append(*going, end)
	return &fsmpb.VolumeEpoch{File: l.File, Epoch: f.Node.Epoch}, nil
}

// served tells whether a client belongs to the target's node, and whether initiators are connected
// to the target there.
func (s *Service) served(now *current, client []byte) (own, connected bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.nodes[now.Host]
	if n == nil || len(n.client) == 0 || !bytes.Equal(n.client, client) {
		return false, false
	}
	return true, len(n.served[now.Name].GetSessions()) > 0
}
