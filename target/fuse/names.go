package fuse

import (
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pstorage/blockstore/files"
)

// Mkdir implements fuse.RawFileSystem.
func (s *system) Mkdir(cancel <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	return s.create(cancel, &in.InHeader, name, files.New{Kind: files.Folder, Mode: in.Mode}, out)
}

// Mknod implements fuse.RawFileSystem. Of all that mknod(2) makes, only files are supported.
func (s *system) Mknod(cancel <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	if in.Mode&unix.S_IFMT != unix.S_IFREG {
		return fuse.EPERM
	}
	return s.create(cancel, &in.InHeader, name, files.New{Mode: in.Mode}, out)
}

// Symlink implements fuse.RawFileSystem.
func (s *system) Symlink(cancel <-chan struct{}, in *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	return s.create(cancel, in, name, files.New{Kind: files.Symlink, Mode: 0o777, Target: target}, out)
}

// create makes a node that belongs to the caller.
func (s *system) create(cancel <-chan struct{}, in *fuse.InHeader, name string, n files.New, out *fuse.EntryOut) fuse.Status {
	c := newCall(cancel, in)
	defer c.finish()
	info, err := s.make(c, in, name, n)
	return s.entry(entryName{files.ID(in.NodeId), name}, info, err, out)
}

func (s *system) make(c *call, in *fuse.InHeader, name string, n files.New) (files.Info, error) {
	n.Mode &= 07777
	n.UID, n.GID = in.Uid, in.Gid
	return s.names.Create(c, files.ID(in.NodeId), name, n)
}

// Readlink implements fuse.RawFileSystem.
func (s *system) Readlink(cancel <-chan struct{}, in *fuse.InHeader) ([]byte, fuse.Status) {
	c := newCall(cancel, in)
	defer c.finish()
	target, err := s.readlink(c, files.ID(in.NodeId))
	if err != nil {
		return nil, s.nodeStatus(err)
	}
	return []byte(target), fuse.OK
}

// Link implements fuse.RawFileSystem. A volume has one name.
func (s *system) Link(<-chan struct{}, *fuse.LinkIn, string, *fuse.EntryOut) fuse.Status {
	return fuse.EPERM
}

// Unlink implements fuse.RawFileSystem.
func (s *system) Unlink(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	return s.remove(cancel, in, name, files.Regular)
}

// Rmdir implements fuse.RawFileSystem.
func (s *system) Rmdir(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	return s.remove(cancel, in, name, files.Folder)
}

func (s *system) remove(cancel <-chan struct{}, in *fuse.InHeader, name string, kind files.Kind) fuse.Status {
	c := newCall(cancel, in)
	defer c.finish()
	parent := files.ID(in.NodeId)
	if err := s.revalidate(c, parent); err != nil {
		return s.status(err)
	}
	if err := s.names.Remove(c, parent, name, kind); err != nil {
		return s.status(err)
	}
	s.dentries.remove(entryName{parent, name})
	return fuse.OK
}

// Rename implements fuse.RawFileSystem.
func (s *system) Rename(cancel <-chan struct{}, in *fuse.RenameIn, name, newName string) fuse.Status {
	var mode files.RenameMode
	switch in.Flags {
	case 0:
	case unix.RENAME_NOREPLACE:
		mode = files.NoReplace
	case unix.RENAME_EXCHANGE:
		mode = files.Exchange
	default:
		return fuse.EINVAL
	}
	c := newCall(cancel, &in.InHeader)
	defer c.finish()
	from, to := entryName{files.ID(in.NodeId), name}, entryName{files.ID(in.Newdir), newName}
	if err := s.revalidate(c, from.parent, to.parent); err != nil {
		return s.status(err)
	}
	if err := s.names.Rename(c, from.parent, from.name, to.parent, to.name, mode); err != nil {
		return s.status(err)
	}
	s.dentries.rename(from, to, mode == files.Exchange)
	return fuse.OK
}
