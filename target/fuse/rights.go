package fuse

import (
	"golang.org/x/sys/unix"

	"pstorage/blockstore/files"
)

// withoutRights returns permissions without the bits that let a program run with the rights of the
// file's owner or group. Without the right to execute, the group's bit means something else.
func withoutRights(mode uint32) uint32 {
	mode &^= unix.S_ISUID
	if mode&unix.S_IXGRP != 0 {
		mode &^= unix.S_ISGID
	}
	return mode
}

// dropRights takes these bits from a file, as somebody changes it who could not set them.
func (s *system) dropRights(c *call, id files.ID) error {
	info, err := s.names.Stat(c, id)
	if err != nil {
		return err
	}
	mode := withoutRights(info.Mode)
	if mode == info.Mode {
		return nil
	}
	if _, err = s.names.Change(c, id, files.Changes{Mode: &mode}); err == nil {
		s.kernel.InodeNotify(uint64(id), -1, 0) // what it knows of the attributes is wrong now
	}
	return err
}

// ownerChanges takes these bits from a file that gets another owner or group.
func (s *system) ownerChanges(c *call, id files.ID, changes *files.Changes) error {
	if changes.UID == nil && changes.GID == nil || changes.Mode != nil {
		return nil
	}
	info, err := s.names.Stat(c, id)
	if err != nil || info.Kind != files.Regular {
		return err
	}
	if mode := withoutRights(info.Mode); mode != info.Mode {
		changes.Mode = &mode
	}
	return nil
}
