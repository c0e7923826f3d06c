package leader

import (
	"context"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/disks"
)

// diskService implements metapb.DisksServer.
type diskService struct {
	metapb.UnimplementedDisksServer
	l *Leader
}

// Disks returns a leader's service for the health of disks.
func Disks(l *Leader) metapb.DisksServer { return diskService{l: l} }

// ReportDisks takes a daemon's report about the disks of its host.
func (s diskService) ReportDisks(ctx context.Context, in *metapb.ReportDisksRequest) (*metapb.ReportDisksReply, error) {
	if err := s.l.disks.Report(in); err != nil {
		return nil, Status(invalid("%v", err))
	}
	var improved []*fsmpb.DiskWarning
	err := s.l.View(func(v *fsm.View) error {
		improved = disks.Improvements(v, in)
		return nil
	})
	for i := 0; i < len(improved) && err == nil; i++ {
		err = s.record(ctx, improved[i])
	}
	return &metapb.ReportDisksReply{}, Status(err)
}

// AcknowledgeDisk accepts the present S.M.A.R.T. findings of a disk.
func (s diskService) AcknowledgeDisk(ctx context.Context, in *metapb.AcknowledgeDiskRequest) (*metapb.Disk, error) {
	d, warning, err := s.l.disks.Acknowledgment(in)
	if err == nil {
		err = s.record(ctx, warning)
	}
	if err != nil {
		return nil, Status(err)
	}
	d = proto.CloneOf(d)
	d.Acknowledged = true
	return d, nil
}

func (s diskService) record(ctx context.Context, w *fsmpb.DiskWarning) error {
	_, err := s.l.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetDiskWarning{SetDiskWarning: w}})
	return err
}
