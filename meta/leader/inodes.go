package leader

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// maxPage is the most entries of one ListInodes.
const maxPage = 1000

// posixNames has the names of the errors for system calls.
var posixNames = []struct {
	err  error
	name string
}{
	{fsm.ErrNotFound, "ENOENT"},
	{fsm.ErrExists, "EEXIST"},
	{fsm.ErrIsFolder, "EISDIR"},
	{fsm.ErrNotFolder, "ENOTDIR"},
	{fsm.ErrNotEmpty, "ENOTEMPTY"},
	{fsm.ErrTooLong, "ENAMETOOLONG"},
	{fsm.ErrNoAttribute, "ENODATA"},
	{fsm.ErrAttributesFull, "ENOSPC"},
	{fsm.ErrStale, "ESTALE"},
	{fsm.ErrNotHolder, "ESTALE"},
	{fsm.ErrNotSmall, "EFBIG"},
	{fsm.ErrQuota, "EDQUOT"},
	{fsm.ErrLevel, "EOPNOTSUPP"},
	{fsm.ErrInvalid, "EINVAL"},
}

// posixStatus is Status, with the error's name for system calls.
func posixStatus(err error) error {
	out := Status(err)
	for _, p := range posixNames {
		if errors.Is(err, p.err) {
			if s, dErr := status.Convert(out).WithDetails(&metapb.PosixError{Name: p.name}); dErr == nil {
				return s.Err()
			}
		}
	}
	return out
}

// entryStatus is posixStatus for a request that names entries of directories. It reports whether
// one of the directories is missing, so that a mount can resolve the path again.
func (l *Leader) entryStatus(err error, directories ...uint64) error {
	if !errors.Is(err, fsm.ErrNotFound) {
		return posixStatus(err)
	}
	detail := &metapb.PosixError{Name: "ENOENT"}
	for _, id := range directories {
		if _, err := l.fileOf(id); id != 0 && errors.Is(err, fsm.ErrNotFound) {
			detail.DirectoryGone = true
		}
	}
	if s, dErr := status.Convert(Status(err)).WithDetails(detail); dErr == nil {
		return s.Err()
	}
	return Status(err)
}

// inode describes a file, a directory or a symbolic link to mounts.
func inode(f *fsm.File) *metapb.Inode {
	n, p := f.Node, fsm.PosixOf(f.Node)
	out := &metapb.Inode{Id: f.ID, Parent: n.Parent, Mode: p.Mode, Uid: p.Uid, Gid: p.Gid, Size: n.Size, Links: 1,
		Accessed: p.Accessed, Modified: p.Modified, Changed: p.Changed, Target: n.Link, Attributes: p.Attributes,
		Small: n.Small != 0, Revision: n.Small, Capacity: n.Capacity, Path: f.Path, Name: n.Name,
		Space: f.Used()}
	switch {
	case n.Directory:
		out.Kind = metapb.InodeKind_FOLDER
	case n.Link != "":
		out.Kind, out.Size = metapb.InodeKind_SYMLINK, uint64(len(n.Link))
	case n.Small != 0:
		out.Space = n.Size
	}
	if n.Removed || n.Trash != nil {
		out.Links = 0
	}
	return out
}

// FindInode describes what has a number, or a name in a directory.
func (l *Leader) FindInode(ctx context.Context, in *metapb.FindInodeRequest) (*metapb.Inode, error) {
	var f *fsm.File
	err := l.View(func(v *fsm.View) (err error) {
		if in.Id != 0 {
			if f, err = v.File(in.Id); err == nil {
				err = notTrashed(f)
			}
		} else {
			f, err = v.Entry(in.Folder, in.Name)
		}
		return err
	})
	if err != nil {
		return nil, l.entryStatus(err, in.Folder)
	}
	return inode(f), nil
}

// ListInodes lists a part of a directory.
func (l *Leader) ListInodes(_ context.Context, in *metapb.ListInodesRequest) (*metapb.ListInodesReply, error) {
	out := &metapb.ListInodesReply{}
	err := l.View(func(v *fsm.View) error {
		page, err := v.Page(in.Folder, in.After, min(int(in.Limit), maxPage))
		for _, f := range page {
			out.Inodes = append(out.Inodes, inode(f))
		}
		return err
	})
	return out, posixStatus(err)
}

// MakeInode creates a small file, a directory or a symbolic link.
func (l *Leader) MakeInode(ctx context.Context, in *metapb.MakeInodeRequest) (*metapb.Inode, error) {
	if in.Kind == metapb.InodeKind_REGULAR {
		if err := newVolume(in.Name); err != nil {
			return nil, posixStatus(err)
		}
	}
	if (in.Kind == metapb.InodeKind_SYMLINK) != (in.Target != "") {
		return nil, posixStatus(invalid("%s: invalid symbolic link to %q", in.Name, in.Target))
	}
	now := time.Now().UnixNano()
	made, err := l.proposeInode(ctx, &fsmpb.Command{Command: &fsmpb.Command_MakeInode{MakeInode: &fsmpb.MakeInode{
		Folder: in.Folder, Name: in.Name, Directory: in.Kind == metapb.InodeKind_FOLDER, Link: in.Target, Token: in.Token,
		Posix: &fsmpb.Posix{Mode: in.Mode, Uid: in.Uid, Gid: in.Gid, Accessed: now, Modified: now, Changed: now}}}})
	if err == nil && made.Small && in.Claim != 0 {
		made.Claimed = l.claimNew(ctx, made, in)
	}
	return made, err
}

// claimNew registers the creator of a file as its writer, which saves it two calls. It fails if
// another client was faster; the creator then opens the file as any other.
func (l *Leader) claimNew(ctx context.Context, made *metapb.Inode, in *metapb.MakeInodeRequest) bool {
	state := &metapb.OpenState{Id: made.Id, Mode: metapb.OpenState_WRITE, Sequence: in.Claim}
	opened, err := l.OpenInode(ctx, &metapb.OpenInodeRequest{Client: in.Client, State: state})
	return err == nil && opened.Inode.Small && opened.Inode.Revision == made.Revision && made.Size == 0
}

func (l *Leader) proposeInode(ctx context.Context, c *fsmpb.Command) (*metapb.Inode, error) {
	f, err := propose[*fsm.File](ctx, l, c)
	if err != nil {
		return nil, l.entryStatus(err, c.GetMakeInode().GetFolder())
	}
	return inode(f), nil
}

// ChangeInode changes permissions, owner, times, or an extended attribute.
func (l *Leader) ChangeInode(ctx context.Context, in *metapb.ChangeInodeRequest) (*metapb.Inode, error) {
	return l.proposeInode(ctx, &fsmpb.Command{Command: &fsmpb.Command_ChangeInode{ChangeInode: &fsmpb.ChangeInode{
		Id: in.Id, Now: time.Now().UnixNano(), Mode: in.Mode, Uid: in.Uid, Gid: in.Gid, Accessed: in.Accessed, Modified: in.Modified,
		Attribute: in.Attribute, Value: in.Value, How: uint32(in.How)}}})
}

// RemoveName removes a name. The file goes too, unless the caller holds it: then it goes when the
// caller closes it. A file that another client holds stays.
func (l *Leader) RemoveName(ctx context.Context, in *metapb.RemoveNameRequest) (*metapb.RemoveNameReply, error) {
	f, err := l.entryOf(in.Folder, in.Name)
	if err == nil && in.Id != 0 && in.Id != f.ID {
		err = fsm.ErrNotFound
	}
	if err == nil && !f.Node.Directory { // a directory has to be empty
		err = l.checkLUNDisks(in.Client, f)
	}
	if err != nil {
		return nil, posixStatus(err)
	}
	c, end, err := l.unnaming(ctx, f, in.Client)
	if err != nil {
		return nil, posixStatus(err)
	}
	c.Directory, c.KeepSnapshots = in.Directory, in.KeepSnapshots
	_, err = l.proposeAsCaller(ctx, &fsmpb.Command{Command: &fsmpb.Command_RemoveName{RemoveName: c}})
	end(err == nil)
	return &metapb.RemoveNameReply{}, posixStatus(err)
}

// checkLUNDisks fails if one of the files, which may be nil, has to keep its name for a LUN. Of the
// clients that use files, only mounts are checked: the others change ploop disks under their locks.
func (l *Leader) checkLUNDisks(caller *metapb.Client, files ...*fsm.File) error {
	if caller != nil && !caller.Mount {
		return nil
	}
	return l.View(func(v *fsm.View) (err error) {
		for _, f := range files {
			if f != nil && err == nil {
				err = v.CheckNotLUNDisk(f)
			}
		}
		return err
	})
}

func (l *Leader) entryOf(folder uint64, name string) (f *fsm.File, err error) {
	err = l.View(func(v *fsm.View) error { f, err = v.Entry(folder, name); return err })
	return f, err
}

// unnaming decides that a name may be taken from a file: no client but the caller uses it. end must
// be called afterwards, as that of Removing.
func (l *Leader) unnaming(ctx context.Context, f *fsm.File, caller *metapb.Client) (c *fsmpb.RemoveName, end func(gone bool), err error) {
	if err := l.opens.checkKnown(f); err != nil {
		return nil, nil, err
	}
	if h := f.Node.Holder; h != nil && !bytes.Equal(h.Id, caller.GetId()) {
		defer l.snapshots.Release(h.Id, f.ID)() // a front end keeps the images of an idle ploop disk open
	}
	unblock, err := l.opens.beginRemoval(ctx, f, caller)
	if err != nil {
		return nil, nil, err
	}
	c, endLease, err := l.unnamingLease(ctx, f, caller)
	if err != nil {
		unblock()
		return nil, nil, err
	}
	return c, func(gone bool) { endLease(gone); unblock() }, nil
}

// unnamingLease is the part of unnaming that concerns the lease.
func (l *Leader) unnamingLease(ctx context.Context, f *fsm.File, caller *metapb.Client) (c *fsmpb.RemoveName, end func(gone bool), err error) {
	command := func() *fsmpb.RemoveName {
		return &fsmpb.RemoveName{Folder: f.Node.Parent, Name: f.Node.Name, Id: f.ID, Epoch: f.Node.Epoch, Now: time.Now().UnixNano()}
	}
	if h := f.Node.Holder; h != nil && bytes.Equal(h.Id, caller.GetId()) && h.Incarnation == caller.GetIncarnation() {
		c = command()
		c.Client = h.Id
		return c, func(bool) {}, nil
	}
	if l.recall(ctx, f) {
		if f, err = l.fileOf(f.ID); err != nil {
			return nil, nil, err
		}
	}
	end, err = l.Removing(f, func(*fsmpb.Holder) bool { return false })
	return command(), end, err
}

// Rename gives a file or directory another name, and replaces what has that in the same step.
func (l *Leader) Rename(ctx context.Context, in *metapb.RenameRequest) (*metapb.RenameReply, error) {
	f, err := l.entryOf(in.Folder, in.Name)
	if err != nil && in.Id == 0 {
		return nil, posixStatus(err)
	}
	if err == nil && !f.Node.Directory && f.Node.Link == "" {
		if err := newVolume(in.NewName); err != nil {
			return nil, posixStatus(err)
		}
	}
	c := &fsmpb.Rename{Folder: in.Folder, Name: in.Name, Id: in.Id, NewFolder: in.NewFolder, NewName: in.NewName, How: uint32(in.How), Now: time.Now().UnixNano()}
	old, err := l.entryOf(in.NewFolder, in.NewName)
	if err := l.checkLUNDisks(in.Client, f, old); err != nil {
		return nil, posixStatus(err)
	}
	if err == nil && in.How == metapb.RenameRequest_REPLACE && (f == nil || f.ID != old.ID) {
		if unexpected := f != nil && in.Replaces != nil && *in.Replaces != old.ID; unexpected { // the caller may have it open
			return nil, status.Errorf(codes.Aborted, "%s was replaced concurrently", old.Path)
		}
		if err := l.View(func(v *fsm.View) error { return v.CheckReplaceable(old.ID) }); err != nil && !in.KeepSnapshots {
			return nil, posixStatus(err)
		}
		replaced, end, err := l.unnaming(ctx, old, in.Client)
		if errors.Is(err, fsm.ErrNotFound) { // the client repeats the call, for whatever has the name now
			err = fmt.Errorf("%s was replaced concurrently: %w", old.Path, fsm.ErrConflict)
		}
		if err != nil {
			return nil, posixStatus(err)
		}
		c.Replaced, replaced.KeepSnapshots = replaced, in.KeepSnapshots
		defer func() { end(false) }()
	}
	_, err = l.proposeAsCaller(ctx, &fsmpb.Command{Command: &fsmpb.Command_Rename{Rename: c}})
	return &metapb.RenameReply{}, l.entryStatus(err, in.Folder, in.NewFolder)
}
