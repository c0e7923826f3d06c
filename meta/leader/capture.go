package leader

import (
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots"
)

// capturePageBytes is the size at which a message of a capture is sent.
const capturePageBytes = 1 << 20

// Capture takes snapshots of whole trees at one instant, and sends their entries.
func (l *Leader) Capture(in *metapb.CaptureRequest, stream grpc.ServerStreamingServer[metapb.CaptureReply]) error {
	if err := errors.Join(fsm.CheckLabels(in.Labels), l.checkVerified()); err != nil {
		return Status(err)
	}
	var entries []*metapb.CapturedEntry
	var now int64
	err := l.snapshots.Capture(stream.Context(), in, func(v *fsm.View, captured []snapshots.Captured) (err error) {
		entries, now = make([]*metapb.CapturedEntry, len(captured)), unixNow()
		for i := 0; i < len(captured) && err == nil; i++ {
			entries[i], err = capturedOut(v, captured[i])
		}
		return err
	})
	if l.reclaim(); err != nil {
		return snapshotStatus(err)
	}
	for len(entries) > 0 {
		count := 0
		for size := 0; count < len(entries) && size < capturePageBytes; count++ {
			size += proto.Size(entries[count])
		}
		if err := stream.Send(&metapb.CaptureReply{Entries: entries[:count], TimeUnix: now}); err != nil {
			return err
		}
		entries = entries[count:]
	}
	return nil
}

func capturedOut(v *fsm.View, c snapshots.Captured) (*metapb.CapturedEntry, error) {
	n := c.Node
	out := &metapb.CapturedEntry{Inode: inode(&fsm.File{ID: c.ID, Path: c.Path, Node: n}), Uuid: v.UUIDOf(c.TreeEntry), IsFile: fsm.IsFile(n),
		BesideFiles: c.BesideFiles, NeedsListing: c.NeedsListing(), Labels: n.Labels, Quota: n.Quota.GetLimit(), Standby: v.ClosedByMirror(n)}
	if proto.Size(n.Own) > 0 {
		out.Own = fsm.AttributesOut(n.Own)
	}
	if n.Small != 0 {
		out.Content = v.Content(c.ID)
	}
	if n.Small != 0 || n.Directory || n.Link != "" {
		return out, nil
	}
	f, err := v.File(c.ID)
	if err != nil {
		return nil, err
	}
	if out.File = info(f); c.Snapshot != nil {
		out.Snapshot = snapshotOut(v, c.Snapshot, c.Path, nil)
	}
	if c.Err != nil {
		out.Error = c.Err.Error()
	}
	return out, nil
}
