package fuse

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pstorage/blockstore/files"
)

// yieldToRemoval lets a file be removed while a write to it waits for space.
//
// The kernel holds the file's lock during the write. unlink(2) waits for that lock while it holds
// the directory's, so nobody could free space there. The server sees nothing of it but the lookup
// before. So the name of such a file is not cached, and the write fails with ENOSPC when a user
// who may remove the file looks it up in order to do so.
func (s *system) yieldToRemoval(c *call, in *fuse.InHeader, info files.Info, out *fuse.EntryOut) {
	waiter, ok := s.names.Namespace.(files.SpaceWaiter)
	if !ok || !waiter.WaitsForSpace(info.ID) {
		return
	}
	out.SetEntryTimeout(0)
	if in == nil || !slices.Contains(removalCalls, systemCallOf(in.Pid)) {
		return
	}
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", in.Pid)) // without it, only the request's IDs count
	directory, err := s.names.Stat(c, files.ID(in.NodeId))
	if err == nil && mayRemove(in.Owner, string(status), directory, info) {
		waiter.StopWaitingForSpace(info.ID)
	}
}

// mayRemove repeats the kernel's permission check for unlink(2), which comes after the lookup.
// status is the thread's file in /proc, for its supplementary groups.
func mayRemove(user fuse.Owner, status string, directory, file files.Info) bool {
	const writeAndSearch = 0o3
	mode := directory.Mode
	switch groups := strings.Fields(statusField(status, "Groups")); {
	case user.Uid == 0:
		return true
	case user.Uid == directory.UID:
		mode >>= 6
	case mode&unix.S_ISVTX != 0 && user.Uid != file.UID:
		return false
	case user.Gid == directory.GID || slices.Contains(groups, fmt.Sprint(directory.GID)):
		mode >>= 3
	}
	return mode&writeAndSearch == writeAndSearch
}

// systemCallOf returns the number of the system call in which a thread waits, or -1.
func systemCallOf(thread uint32) int {
	const attempts = 20 // the thread may not be asleep yet
	for range attempts {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", thread))
		if err != nil {
			break
		}
		first, _, _ := strings.Cut(string(text), " ")
		if number, err := strconv.Atoi(first); err == nil {
			return number
		}
		time.Sleep(5 * time.Millisecond)
	}
	return -1
}
