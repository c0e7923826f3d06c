package fuse

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pstorage/blockstore/files"
)

const (
	// preferred is how much programs should read or write at a time.
	preferred = transfer
	// direct are the flags of an open file: nothing is cached, so nothing gets stale, and writes
	// that do not make the file longer go on side by side.
	direct = fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES
	// openKill is set in an OpenIn if the file is truncated by somebody who may not keep its
	// rights.
	openKill = 1 << 0
)

// openFile is a file that a program has opened. The kernel names it by a handle.
type openFile struct {
	files.File
	node *node
	// plain is system.modes at a time when the file let nobody run it with other rights.
	plain atomic.Uint64
}

// file returns the open file that has a handle.
func (s *system) file(handle uint64) *openFile {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open[handle]
}

// Open implements fuse.RawFileSystem.
func (s *system) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	c := newCall(cancel, &in.InHeader)
	defer c.finish()
	id := files.ID(in.NodeId)
	file, err := s.openExisting(c, id, in)
	if err != nil {
		return s.pathStatus(c, err)
	}
	if opened := s.reply(id, file, in.Flags, out); in.Flags&unix.O_TRUNC != 0 {
		opened.node.appends.truncated(0)
	}
	return fuse.OK
}

// opener opens a file.
type opener func(*call, files.ID) (files.File, error)

// onlyReads reports whether the flags of open(2) leave the file unchanged.
func onlyReads(flags uint32) bool {
	return flags&unix.O_ACCMODE == unix.O_RDONLY && flags&unix.O_TRUNC == 0
}

// openExisting opens a file that the kernel has found by a name.
func (s *system) openExisting(c *call, id files.ID, in *fuse.OpenIn) (files.File, error) {
	if onlyReads(in.Flags) {
		return s.openForReading(c, id)
	}
	file, err := s.openByName(c, id, s.openForWriting)
	if err != nil || in.Flags&unix.O_TRUNC == 0 {
		return file, err
	}
	if err := s.resize(c, id, file, 0, in.Mode&openKill != 0); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// reply gives a file a handle, and describes it to the kernel. flags are those of open(2).
func (s *system) reply(id files.ID, file files.File, flags uint32, out *fuse.OpenOut) (opened *openFile) {
	if out.OpenFlags = direct; onlyReads(flags) {
		out.OpenFlags |= fuse.FOPEN_NOFLUSH
	}
	out.Fh, opened = s.addHandle(id, file)
	return opened
}

func (s *system) openForReading(c *call, id files.ID) (files.File, error) {
	if file := s.retries.take(c.process, id); file != nil {
		return file, nil
	}
	return s.names.OpenForReading(c, id)
}

// openForWriting takes the lease at once, by a write of nothing. So a guest does not even start
// from a disk that another host uses.
func (s *system) openForWriting(c *call, id files.ID) (files.File, error) {
	file, err := s.names.Open(c, id)
	if err != nil || migratesTo(c.process) {
		return file, err
	}
	if err := file.WriteAt(c, nil, 0); err != nil {
		_ = file.Close() // nothing was written
		return nil, err
	}
	return file, nil
}

// migratesTo reports whether a process is a QEMU that waits for a guest from another host. It opens
// the guest's disks while that host still uses them, and writes when that has stopped.
func migratesTo(process uint32) bool {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", process))
	return err == nil && bytes.Contains(line, []byte("\x00-incoming\x00"))
}

// Create implements fuse.RawFileSystem. If another host has taken the name since the kernel has
// looked, ESTALE has the kernel look again, and check the permissions of what it finds.
func (s *system) Create(cancel <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	c := newCall(cancel, &in.InHeader)
	defer c.finish()
	info, err := s.make(c, &in.InHeader, name, files.New{Mode: in.Mode, Writing: in.Flags&unix.O_ACCMODE != unix.O_RDONLY})
	if files.Errno(err) == unix.EEXIST && in.Flags&unix.O_EXCL == 0 {
		return fuse.Status(unix.ESTALE)
	}
	if err != nil {
		return s.status(err)
	}
	flags, open := in.Flags&^unix.O_TRUNC, s.openForWriting
	if onlyReads(flags) {
		open = s.openForReading
	}
	file, err := open(c, info.ID)
	if err != nil {
		return s.nodeStatus(err)
	}
	s.reply(info.ID, file, flags, &out.OpenOut)
	return s.entry(entryName{files.ID(in.NodeId), name}, info, nil, &out.EntryOut)
}

// Release implements fuse.RawFileSystem. Nobody waits for its result: errors were told by Flush.
func (s *system) Release(_ <-chan struct{}, in *fuse.ReleaseIn) {
	s.mu.Lock()
	open := s.open[in.Fh]
	delete(s.open, in.Fh)
	s.mu.Unlock()
	s.close(open)
}

// OnUnmount implements fuse.RawFileSystem. The kernel does not wait for the last files to be
// closed.
func (s *system) OnUnmount() {
	s.mu.Lock()
	left := s.open
	s.open = map[uint64]*openFile{}
	s.mu.Unlock()
	for _, open := range left {
		s.close(open)
	}
}

func (s *system) close(open *openFile) {
	s.mu.Lock()
	delete(open.node.handles, open)
	s.mu.Unlock()
	open.node.appends.reset() // other hosts may write next
	if err := open.Close(); err != nil {
		s.log.Warn("cannot close the file cleanly", "error", err)
	}
}

// Read implements fuse.RawFileSystem.
func (s *system) Read(cancel <-chan struct{}, in *fuse.ReadIn, buffer []byte) (fuse.ReadResult, fuse.Status) {
	c := newCall(cancel, &in.InHeader)
	defer c.finish()
	open := s.file(in.Fh)
	cached := in.ReadFlags&fuse.READ_LOCKOWNER == 0 // only direct reads have an owner
	if cached {
		end, err := s.beginPageRead(c, open)
		if err != nil {
			return nil, s.nodeStatus(err)
		}
		defer end()
	}
	n, err := open.ReadAt(c, buffer, int64(in.Offset))
	if err != nil {
		return nil, s.nodeStatus(err)
	}
	if cached && n < int(in.Size) {
		open.node.appends.readShort(int64(in.Offset) + int64(n))
	}
	return fuse.ReadResultData(buffer[:n]), fuse.OK
}

// Write implements fuse.RawFileSystem.
func (s *system) Write(cancel <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	c := newCall(cancel, &in.InHeader)
	defer c.finish()
	open := s.file(in.Fh)
	if modes := s.modes.Load(); in.WriteFlags&fuse.WRITE_KILL_SUIDGID != 0 && open.plain.Load() != modes {
		if err := s.dropRights(c, files.ID(in.NodeId)); err != nil {
			open.node.appends.failed()
			return 0, s.status(err)
		}
		open.plain.Store(modes)
	}
	if err := write(c, open, in, data); err != nil {
		open.node.appends.failed()
		return 0, s.nodeStatus(err)
	}
	return uint32(len(data)), fuse.OK
}

// write stores the data of a request, and syncs it if the request says so.
func write(c *call, file *openFile, in *fuse.WriteIn, data []byte) error {
	if err := place(c, file, in, data); err != nil || in.Flags&unix.O_DSYNC == 0 {
		return err
	}
	return file.Sync(c)
}

// place writes at the offset of the request, or at the end of the file. Changes to a memory map are
// never appended, and do not change the kernel's length.
func place(c *call, file *openFile, in *fuse.WriteIn, data []byte) error {
	offset, mapped := int64(in.Offset), in.WriteFlags&fuse.WRITE_CACHE != 0
	if in.Flags&unix.O_APPEND != 0 && !mapped {
		if err := appendInOrder(c, file, offset, data); !errors.Is(err, errNoAppend) {
			return err
		}
	}
	err := file.WriteAt(c, data, offset)
	if err == nil && !mapped {
		file.node.appends.extended(offset + int64(len(data)))
	}
	return err
}

// truncate sets the length of a file, by its descriptor or by its path.
func (s *system) truncate(c *call, in *fuse.SetAttrIn, size uint64) (err error) {
	id := files.ID(in.NodeId)
	var file files.File
	if _, byDescriptor := in.GetFh(); byDescriptor {
		file, err = s.names.Open(c, id)
	} else {
		file, err = s.openByName(c, id, s.openForWriting)
	}
	if err != nil {
		return err
	}
	s.node(id).appends.reset()
	return errors.Join(s.resize(c, id, file, int64(size), in.Valid&fuse.FATTR_KILL_SUIDGID != 0), file.Close())
}

// resize sets the length of an open file. drop: the caller could not set the file's setuid and
// setgid bits. They are cleared first, so that a changed program never has them.
func (s *system) resize(c *call, id files.ID, file files.File, size int64, drop bool) error {
	if drop {
		if err := s.dropRights(c, id); err != nil {
			return err
		}
	}
	return file.Truncate(c, size)
}

// Flush implements fuse.RawFileSystem: a program closes the file, and waits for what became of its
// writes.
func (s *system) Flush(cancel <-chan struct{}, in *fuse.FlushIn) fuse.Status {
	c := newCall(cancel, &in.InHeader)
	defer c.finish()
	return s.status(s.file(in.Fh).Commit(c))
}

// Fsync implements fuse.RawFileSystem.
func (s *system) Fsync(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	c := newCall(cancel, &in.InHeader)
	defer c.finish()
	return s.status(s.file(in.Fh).Sync(c))
}

// Fallocate implements fuse.RawFileSystem.
func (s *system) Fallocate(cancel <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	c := newCall(cancel, &in.InHeader)
	defer c.finish()
	file := s.file(in.Fh)
	offset, length := int64(in.Offset), int64(in.Length)
	keep := in.Mode&unix.FALLOC_FL_KEEP_SIZE != 0
	var err error
	switch in.Mode &^ unix.FALLOC_FL_KEEP_SIZE {
	case 0:
		err = file.Allocate(c, offset, length, keep)
	case unix.FALLOC_FL_PUNCH_HOLE:
		err = file.Punch(c, offset, length)
	case unix.FALLOC_FL_ZERO_RANGE: // the new length may be refused, so it comes first
		if err = file.Allocate(c, offset, length, keep); err == nil {
			err = file.Punch(c, offset, length)
		}
	default:
		err = unix.EOPNOTSUPP
	}
	if err == nil && !keep {
		file.node.appends.extended(offset + length)
	}
	return s.status(err)
}

// Lseek implements fuse.RawFileSystem, for holes and data. The kernel does the rest itself.
func (s *system) Lseek(cancel <-chan struct{}, in *fuse.LseekIn, out *fuse.LseekOut) fuse.Status {
	if in.Whence != unix.SEEK_DATA && in.Whence != unix.SEEK_HOLE {
		return fuse.EINVAL
	}
	c := newCall(cancel, &in.InHeader)
	defer c.finish()
	at, err := s.file(in.Fh).Seek(c, int64(in.Offset), in.Whence == unix.SEEK_DATA)
	out.Offset = uint64(at)
	return s.status(err)
}
