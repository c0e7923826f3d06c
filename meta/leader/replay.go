package leader

import (
	"context"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// The Replay functions build the reply to a call that was already executed, from its request and
// the remembered result of its command.

// ReplayFile describes the volume or directory that the command returned.
func ReplayFile(_ context.Context, _ *Leader, _, result any) (proto.Message, error) {
	return info(result.(*fsm.File)), nil
}

// ReplayInode describes the inode that the command returned.
func ReplayInode(_ context.Context, _ *Leader, _, result any) (proto.Message, error) {
	return inode(result.(*fsm.File)), nil
}

// ReplayTask describes the task that the command returned.
func ReplayTask(_ context.Context, _ *Leader, _, result any) (proto.Message, error) {
	return taskOut(result.(*fsmpb.Task)), nil
}

// ReplayExport describes the export that the command returned.
func ReplayExport(_ context.Context, l *Leader, _, result any) (proto.Message, error) {
	return describeExport(l, result.(*fsmpb.Export)), nil
}

// ReplayLabels answers SetLabels.
func ReplayLabels(_ context.Context, l *Leader, _, result any) (proto.Message, error) {
	return l.labelsReply(result)
}

// ReplayProtection answers ProtectSnapshot.
func ReplayProtection(_ context.Context, l *Leader, _, result any) (proto.Message, error) {
	return l.replayProtection(result.(*fsmpb.Snapshot))
}

// ReplayServer answers CreateServer.
func ReplayServer(_ context.Context, l *Leader, _, result any) (proto.Message, error) {
	return l.serverCreated(result.(*fsmpb.Server))
}

// ReplayConsoleAccount answers SetConsoleAccount.
func ReplayConsoleAccount(_ context.Context, l *Leader, req, _ any) (proto.Message, error) {
	return l.replayConsoleAccount(req.(*metapb.SetConsoleAccountRequest))
}

// ReplayConfig returns the present parameters.
func ReplayConfig(ctx context.Context, l *Leader, _, _ any) (proto.Message, error) {
	return l.SetConfig(ctx, &metapb.SetConfigRequest{}) // only reads
}

// ReplayLicense returns the present license.
func ReplayLicense(ctx context.Context, l *Leader, _, _ any) (proto.Message, error) {
	return l.GetLicense(ctx, nil)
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
