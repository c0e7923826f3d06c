package fuse

import "golang.org/x/sys/unix"

// removalCalls are the system calls that take a name from a file. The C library's rename uses
// renameat.
var removalCalls = []int{unix.SYS_UNLINKAT, unix.SYS_RENAMEAT, unix.SYS_RENAMEAT2}
