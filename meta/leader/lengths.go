package leader

import (
	"context"
	"fmt"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// SetLength comes from the holder of a file: how long it is, and how far the holder may write
// (R15).
func (l *Leader) SetLength(ctx context.Context, in *metapb.SetLengthRequest) (*metapb.FileInfo, error) {
	if err := checkClient(in.Client); err != nil {
		return nil, Status(err)
	}
	// Not in the state machine, which must apply the logs of older releases as they did.
	if f, err := l.fileOf(in.File); err == nil && f.Node.Target != "" && in.Size < f.Node.Size {
		return nil, posixStatus(fmt.Errorf("%s is a LUN of target %s, which controls its size: %w", f.Path, f.Node.Target, fsm.ErrInUse))
	}
	f, err := propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_SetLength{SetLength: &fsmpb.SetLength{
		File: in.File, Epoch: in.Epoch, Client: in.Client.Id, Size: in.Size, Capacity: in.Capacity, Modified: in.Modified, Moved: in.Moved}}})
	if err != nil {
		return nil, posixStatus(err)
	}
	return info(f), nil
}

// ReadContent returns the content of a small file.
func (l *Leader) ReadContent(ctx context.Context, in *metapb.ReadContentRequest) (*metapb.ReadContentReply, error) {
	if err := l.Verify(ctx); err != nil {
		return nil, Status(err)
	}
	out := &metapb.ReadContentReply{}
	err := l.View(func(v *fsm.View) error {
		f, err := v.File(in.File)
		if err == nil {
			out.Content, out.Revision, out.Small = v.Content(in.File), f.Node.Small, f.Node.Small != 0
		}
		return err
	})
	return out, posixStatus(err)
}

// WriteContent replaces the content of a small file, which no client may hold.
func (l *Leader) WriteContent(ctx context.Context, in *metapb.WriteContentRequest) (*metapb.Inode, error) {
	f, err := l.fileOf(in.Id)
	switch {
	case err != nil:
	case f.Node.Small == 0: // whoever holds it
		err = fmt.Errorf("%s is a volume: %w", f.Path, fsm.ErrStale)
	case in.Client != nil: // older mounts do not register their open files
		if err = l.opens.checkWriter(f, in.Client, fsm.ErrStale); err == nil {
			err = l.checkNotServed(f, in.Client)
		}
	}
	if err != nil {
		return nil, posixStatus(err)
	}
	end, err := l.Removing(f, func(*fsmpb.Holder) bool { return false })
	if err != nil {
		return nil, posixStatus(err)
	}
	defer end(false)
	f, err = propose[*fsm.File](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_WriteContent{WriteContent: &fsmpb.WriteContent{
		Id: in.Id, Revision: in.Revision, Epoch: f.Node.Epoch, Content: in.Content, Modified: in.Modified}}})
	if err != nil {
		return nil, posixStatus(err)
	}
	return inode(f), nil
}

func (l *Leader) fileOf(id uint64) (f *fsm.File, err error) {
	err = l.View(func(v *fsm.View) error { f, err = v.File(id); return err })
	return f, err
}
