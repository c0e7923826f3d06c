package fuse

import (
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pstorage/blockstore/files"
)

// shortestEntry is the least room that an entry takes in an answer to the kernel, in bytes.
const shortestEntry = 32

// openFolder is a folder that somebody reads. It remembers the entries that it has shown, so that
// the kernel can name a place between them by a number.
type openFolder struct {
	id files.ID

	mu    sync.Mutex
	shown []fuse.DirEntry // "." and ".." first
}

// OpenDir implements fuse.RawFileSystem.
func (s *system) OpenDir(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	if id := files.ID(in.NodeId); id != files.Root { // one that another host has replaced would look empty
		c := newCall(cancel, &in.InHeader)
		defer c.finish()
		if _, err := s.names.Stat(c, id); err != nil {
			return s.nodeStatus(err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last++
	s.folders[s.last] = &openFolder{id: files.ID(in.NodeId)}
	out.Fh = s.last
	return fuse.OK
}

// ReleaseDir implements fuse.RawFileSystem.
func (s *system) ReleaseDir(in *fuse.ReleaseIn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.folders, in.Fh)
}

// FsyncDir implements fuse.RawFileSystem. Names are durable when they are made.
func (s *system) FsyncDir(<-chan struct{}, *fuse.FsyncIn) fuse.Status { return fuse.OK }

// ReadDir implements fuse.RawFileSystem.
func (s *system) ReadDir(cancel <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	return s.readFolder(cancel, in, func(e fuse.DirEntry, _ *files.Info) bool { return out.AddDirEntry(e) })
}

// ReadDirPlus implements fuse.RawFileSystem.
func (s *system) ReadDirPlus(cancel <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	return s.readFolder(cancel, in, func(e fuse.DirEntry, info *files.Info) bool {
		entry := out.AddDirLookupEntry(e)
		if entry != nil && info != nil {
			s.fillEntry(entryName{files.ID(in.NodeId), e.Name}, *info, entry)
			s.yieldToRemoval(nil, nil, *info, entry)
		}
		return entry != nil
	})
}

// readFolder passes the entries from the request's place on to add, until that has no room. Only
// those that were listed for this request come with attributes: the kernel takes them for current.
func (s *system) readFolder(cancel <-chan struct{}, in *fuse.ReadIn, add func(fuse.DirEntry, *files.Info) bool) fuse.Status {
	s.mu.Lock()
	folder := s.folders[in.Fh]
	s.mu.Unlock()
	if folder == nil {
		return fuse.EBADF
	}
	c := newCall(cancel, &in.InHeader)
	defer c.finish()
	folder.mu.Lock()
	defer folder.mu.Unlock()
	if in.Offset == 0 || folder.shown == nil {
		if err := folder.begin(c, s.names); err != nil {
			return s.status(err)
		}
	}
	for _, e := range folder.shown[min(in.Offset, uint64(len(folder.shown))):] {
		if !add(e, nil) {
			return fuse.OK
		}
	}
	return s.status(folder.showMore(c, s.names, in, add))
}

// begin forgets the entries, as rewinddir(3) shows the folder as it is now.
func (f *openFolder) begin(c *call, names files.Namespace) error {
	parent, err := names.Parent(c, f.id)
	if err != nil {
		return err
	}
	f.shown = []fuse.DirEntry{{Name: ".", Ino: uint64(f.id), Mode: unix.S_IFDIR}, {Name: "..", Ino: uint64(parent), Mode: unix.S_IFDIR}}
	return nil
}

// showMore lists the next entries, and passes those from the request's place on to add. Meanwhile
// others may have been made or removed; none of the rest is shown twice, or left out.
func (f *openFolder) showMore(c *call, names files.Namespace, in *fuse.ReadIn, add func(fuse.DirEntry, *files.Info) bool) error {
	for limit := min(int(in.Size)/shortestEntry, files.MaxPage); ; {
		after := ""
		if len(f.shown) > 2 {
			after = f.shown[len(f.shown)-1].Name
		}
		next, err := names.List(c, f.id, after, limit)
		if err != nil {
			return err
		}
		for _, e := range next {
			entry := fuse.DirEntry{Name: e.Name, Ino: uint64(e.ID), Mode: kinds[e.Kind]}
			if uint64(len(f.shown)) >= in.Offset && !add(entry, &e.Info) {
				return nil
			}
			f.shown = append(f.shown, entry)
		}
		if len(next) < limit {
			return nil
		}
	}
}

// Access implements fuse.RawFileSystem. The kernel checks permissions itself, and does not ask
// again.
func (s *system) Access(<-chan struct{}, *fuse.AccessIn) fuse.Status { return fuse.Status(unix.ENOSYS) }
