package fuse

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pstorage/blockstore/files"
)

// yieldToRemoval lets a file be removed while a write to it waits for space.
//
// The kernel holds the file's lock during the write. unlink(2) waits for that lock while it holds
// the directory's, so nobody could free space there. The server sees nothing of it but the lookup
// before. So the name of such a file is not cached, and the write fails with ENOSPC when root or
// the owner looks it up in order to remove it.
func (s *system) yieldToRemoval(in *fuse.InHeader, info files.Info, out *fuse.EntryOut) {
	waiter, ok := s.names.Namespace.(files.SpaceWaiter)
	if !ok || !waiter.WaitsForSpace(info.ID) {
		return
	}
	out.SetEntryTimeout(0)
	if in != nil && (in.Uid == 0 || in.Uid == info.UID) && slices.Contains(removalCalls, systemCallOf(in.Pid)) {
		waiter.StopWaitingForSpace(info.ID)
	}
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
