package fuse

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pstorage/blockstore/files"
)

// validity is how long the kernel may use names and attributes without asking again. So long,
// changes from other hosts may be unseen.
const validity = time.Second

// validityOf returns how long the kernel may use a node's attributes. It has to ask for those of a
// disk each time: QEMU takes the length that it finds at the end of a live migration for the truth,
// and reads zeros beyond it.
func validityOf(info files.Info) time.Duration {
	if info.Kind == files.Regular && info.Size > files.MaxSmall {
		return 0
	}
	return validity
}

// longestName is the most bytes that a name has. The kernel passes longer ones on.
const longestName = 255

// system answers the kernel's requests from a namespace. The kernel's number of a node is the
// namespace's, so requests need no table of nodes.
type system struct {
	fuse.RawFileSystem // refuses what is not implemented
	names              *extended
	log                *slog.Logger
	kernel             *fuse.Server // set by Init

	retries  retries
	dentries *dentries
	root     lastKnown[files.Info]
	space    lastKnown[files.Space]
	modes    atomic.Uint64 // grows with each change of permissions on this host; never 0

	mu      sync.Mutex
	open    map[uint64]*openFile   // by handle
	folders map[uint64]*openFolder // by handle
	nodes   map[files.ID]*node
	last    uint64 // the handle that was given last
}

func newSystem(names *extended, log *slog.Logger) *system {
	s := &system{RawFileSystem: fuse.NewDefaultRawFileSystem(), names: names, log: log, dentries: newDentries(),
		open: map[uint64]*openFile{}, folders: map[uint64]*openFolder{}, nodes: map[files.ID]*node{}}
	s.modes.Add(1)
	return s
}

// String implements fuse.RawFileSystem.
func (s *system) String() string { return "pstorage" }

// Init implements fuse.RawFileSystem.
func (s *system) Init(kernel *fuse.Server) { s.kernel = kernel }

// status returns the kernel's number for an error. It logs errors that say nothing to a user.
func (s *system) status(err error) fuse.Status {
	number := files.Errno(err)
	switch {
	case number == unix.ENOSYS: // the kernel would never send this kind of request again, and fsync would succeed unasked
		number = unix.EIO
	case number == unix.ENOENT && files.DirectoryGone(err):
		number = unix.ESTALE
	}
	if number == unix.EIO {
		s.log.Warn("request failed", "error", err)
	}
	return fuse.Status(number)
}

// nodeStatus is status for a request that names a node by its number. If another host has removed
// or replaced the node, ESTALE makes the kernel resolve the path again.
func (s *system) nodeStatus(err error) fuse.Status {
	if files.Errno(err) == unix.ENOENT {
		return fuse.Status(unix.ESTALE)
	}
	return s.status(err)
}

// Lookup implements fuse.RawFileSystem.
func (s *system) Lookup(cancel <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	if len(name) > longestName {
		return fuse.Status(unix.ENAMETOOLONG)
	}
	c := newCall(cancel, in)
	defer c.finish()
	info, err := s.lookup(c, files.ID(in.NodeId), name)
	status := s.entry(entryName{files.ID(in.NodeId), name}, info, err, out)
	if status.Ok() {
		s.yieldToRemoval(c, in, info, out)
	}
	return status
}

// entry describes a node that a name leads to, or tells why there is none.
func (s *system) entry(name entryName, info files.Info, err error, out *fuse.EntryOut) fuse.Status {
	if err != nil {
		return s.status(err)
	}
	s.fillEntry(name, info, out)
	return fuse.OK
}

func (s *system) fillEntry(name entryName, info files.Info, out *fuse.EntryOut) {
	s.dentries.add(name, info.ID)
	s.reportLength(info)
	out.NodeId = uint64(info.ID)
	out.SetEntryTimeout(validity)
	out.SetAttrTimeout(validityOf(info))
	fillAttributes(info, &out.Attr)
}

// GetAttr implements fuse.RawFileSystem.
func (s *system) GetAttr(cancel <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	c := newCall(cancel, &in.InHeader)
	defer c.finish()
	if files.ID(in.NodeId) == files.Root {
		info, err := s.rootInfo(c)
		return s.attributes(info, err, out)
	}
	info, err := s.names.Stat(c, files.ID(in.NodeId))
	if err != nil {
		return s.pathStatus(c, err)
	}
	return s.attributes(info, err, out)
}

func (s *system) attributes(info files.Info, err error, out *fuse.AttrOut) fuse.Status {
	if err != nil {
		return s.nodeStatus(err)
	}
	s.reportLength(info)
	out.SetTimeout(validityOf(info))
	fillAttributes(info, &out.Attr)
	return fuse.OK
}

// SetAttr implements fuse.RawFileSystem.
func (s *system) SetAttr(cancel <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	c := newCall(cancel, &in.InHeader)
	defer c.finish()
	id := files.ID(in.NodeId)
	if size, ok := in.GetSize(); ok {
		if err := s.truncate(c, in, size); err != nil {
			return s.nodeStatus(err)
		}
	}
	if changes, any := changesIn(in); any {
		if err := s.ownerChanges(c, id, &changes); err != nil {
			return s.nodeStatus(err)
		}
		if _, err := s.names.Change(c, id, changes); err != nil {
			return s.nodeStatus(err)
		}
		s.modes.Add(1)
	}
	info, err := s.names.Stat(c, id)
	if _, resized := in.GetSize(); resized && err == nil {
		s.node(id).appends.truncated(info.Size)
	}
	return s.attributes(info, err, out)
}

// changesIn returns the attributes that a request sets, but for the length.
func changesIn(in *fuse.SetAttrIn) (c files.Changes, any bool) {
	if mode, ok := in.GetMode(); ok {
		c.Mode, any = &mode, true
	}
	if uid, ok := in.GetUID(); ok {
		c.UID, any = &uid, true
	}
	if gid, ok := in.GetGID(); ok {
		c.GID, any = &gid, true
	}
	if t, ok := in.GetATime(); ok {
		c.Accessed, any = &t, true
	}
	if t, ok := in.GetMTime(); ok {
		c.Modified, any = &t, true
	}
	return c, any
}

// kinds has the bits of a mode that tell the kind of a node.
var kinds = [...]uint32{files.Regular: unix.S_IFREG, files.Folder: unix.S_IFDIR, files.Symlink: unix.S_IFLNK}

func fillAttributes(info files.Info, out *fuse.Attr) {
	const sector = 512
	// Space omits data that is inherited or not yet recorded. Without a single block, tar --sparse
	// would archive the file as a hole and not read it.
	if info.Kind == files.Regular && info.Size > 0 {
		info.Space = max(info.Space, 1)
	}
	*out = fuse.Attr{Ino: uint64(info.ID), Size: uint64(info.Size), Blocks: uint64(info.Space+sector-1) / sector, Blksize: preferred,
		Mode: kinds[info.Kind] | info.Mode&07777, Nlink: info.Links, Uid: info.UID, Gid: info.GID}
	out.SetTimes(&info.Accessed, &info.Modified, &info.Changed)
}

// StatFs implements fuse.RawFileSystem.
func (s *system) StatFs(cancel <-chan struct{}, in *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	c := newCall(cancel, in)
	defer c.finish()
	space, err := s.space.get(c, s.names.Space)
	if err != nil {
		return s.status(err)
	}
	const block, maxFiles = 4096, 1 << 32
	free := uint64(max(space.Free, 0)) / block
	*out = fuse.StatfsOut{Blocks: uint64(space.Total) / block, Bfree: free, Bavail: free, Bsize: block, Frsize: block,
		NameLen: longestName, Files: maxFiles, Ffree: maxFiles - min(space.Files, maxFiles)}
	return fuse.OK
}
