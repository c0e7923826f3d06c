package leader

import (
	"context"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// Replay builds the reply to a call that was already executed, from the result of its command. It
// returns nil, nil for the requests of other services and for empty replies.
func (l *Leader) Replay(ctx context.Context, req, result any) (proto.Message, error) {
	if _, recorded := result.(*fsmpb.Reply); recorded {
		return nil, nil
	}
	switch in := req.(type) {
	case *metapb.CreateRequest, *metapb.SetAttributesRequest, *metapb.ResizeRequest, *metapb.SetQuotaRequest,
		*metapb.SetScheduleRequest, *metapb.SetIncomingRequest, *metapb.SetLengthRequest, *metapb.SwitchSnapshotRequest,
		*metapb.CloneRequest, *metapb.FlattenRequest, *metapb.RestoreTrashRequest:
		return info(result.(*fsm.File)), nil
	case *metapb.MakeInodeRequest, *metapb.ChangeInodeRequest, *metapb.WriteContentRequest:
		return inode(result.(*fsm.File)), nil
	case *metapb.SetLabelsRequest:
		return l.labelsReply(result)
	case *metapb.StartTaskRequest:
		return taskOut(result.(*fsmpb.Task)), nil
	case *metapb.SetExportRequest:
		return exportOut(result.(*fsmpb.Export)), nil
	case *metapb.ProtectSnapshotRequest:
		return l.replayProtection(result.(*fsmpb.Snapshot))
	case *metapb.SetConsoleAccountRequest:
		return l.replayConsoleAccount(in)
	case *metapb.CreateServerRequest:
		return l.serverCreated(result.(*fsmpb.Server))
	case *metapb.SetConfigRequest:
		return l.SetConfig(ctx, &metapb.SetConfigRequest{}) // only reads
	case *metapb.SetLicenseRequest:
		return l.GetLicense(ctx, nil)
	}
	return nil, nil
}

func (l *Leader) replayProtection(s *fsmpb.Snapshot) (*metapb.ProtectSnapshotReply, error) {
	out := &metapb.ProtectSnapshotReply{}
	err := l.View(func(v *fsm.View) (err error) {
		if out.Snapshot, _, err = describe(v, s); err != nil {
			out.Snapshot = snapshotOut(v, s, "", nil) // the volume has been removed since
		}
		return nil
	})
	return out, err
}

// serverCreated returns the reply to CreateServer.
func (l *Leader) serverCreated(s *fsmpb.Server) (*metapb.CreateServerReply, error) {
	out := &metapb.CreateServerReply{Id: s.Id, Protection: l.Protection()}
	err := l.View(func(v *fsm.View) error { out.Cluster, out.ClusterId = v.Cluster(); return nil })
	return out, Status(err)
}
