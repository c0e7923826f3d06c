package fuse

import "golang.org/x/sys/unix"

// removalCalls are the system calls that take a name from a file.
var removalCalls = []int{unix.SYS_UNLINK, unix.SYS_UNLINKAT, unix.SYS_RENAME, unix.SYS_RENAMEAT, unix.SYS_RENAMEAT2}
