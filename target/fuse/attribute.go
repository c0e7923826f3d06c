package fuse

import (
	"slices"
	"strings"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pstorage/blockstore/files"
)

// accessLists begins the names of the attributes that hold access control lists. There are none,
// and tools take that for an answer.
const accessLists = "system."

// capability is the attribute that lets a program run with more rights than its user. Mounts have
// none: each write to the file would have to take it away.
const capability = "security.capability"

// GetXAttr implements fuse.RawFileSystem.
func (s *system) GetXAttr(cancel <-chan struct{}, in *fuse.InHeader, name string, buffer []byte) (uint32, fuse.Status) {
	if strings.HasPrefix(name, accessLists) {
		return 0, fuse.ENOTSUP
	}
	c := newCall(cancel, in)
	defer c.finish()
	all, err := s.names.Attributes(c, files.ID(in.NodeId))
	if err != nil {
		return 0, s.nodeStatus(err)
	}
	value, ok := all[name]
	if !ok {
		return 0, fuse.ENOATTR
	}
	return answer(buffer, value)
}

// ListXAttr implements fuse.RawFileSystem.
func (s *system) ListXAttr(cancel <-chan struct{}, in *fuse.InHeader, buffer []byte) (uint32, fuse.Status) {
	c := newCall(cancel, in)
	defer c.finish()
	all, err := s.names.Attributes(c, files.ID(in.NodeId))
	if err != nil {
		return 0, s.nodeStatus(err)
	}
	names := make([]string, 0, len(all))
	for name := range all {
		names = append(names, name+"\x00")
	}
	slices.Sort(names)
	return answer(buffer, []byte(strings.Join(names, "")))
}

// answer copies a value into the caller's buffer. An empty buffer asks for the length.
func answer(buffer, value []byte) (uint32, fuse.Status) {
	length := uint32(len(value))
	if len(buffer) == 0 {
		return length, fuse.OK
	}
	if len(value) > len(buffer) {
		return length, fuse.ERANGE
	}
	copy(buffer, value)
	return length, fuse.OK
}

// SetXAttr implements fuse.RawFileSystem.
func (s *system) SetXAttr(cancel <-chan struct{}, in *fuse.SetXAttrIn, name string, value []byte) fuse.Status {
	if strings.HasPrefix(name, accessLists) || name == capability {
		return fuse.ENOTSUP
	}
	mode := files.CreateOrReplace
	switch {
	case in.Flags&unix.XATTR_CREATE != 0:
		mode = files.CreateOnly
	case in.Flags&unix.XATTR_REPLACE != 0:
		mode = files.ReplaceOnly
	}
	c := newCall(cancel, &in.InHeader)
	defer c.finish()
	return s.nodeStatus(s.names.SetAttribute(c, files.ID(in.NodeId), name, slices.Clone(value), mode))
}

// RemoveXAttr implements fuse.RawFileSystem.
func (s *system) RemoveXAttr(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	c := newCall(cancel, in)
	defer c.finish()
	return s.nodeStatus(s.names.RemoveAttribute(c, files.ID(in.NodeId), name))
}
