//go:build !amd64 && !arm64

package fuse

import "golang.org/x/sys/unix"

// removalCalls are the system calls that take a name from a file. Where renameat exists besides,
// its number is not among them.
var removalCalls = []int{unix.SYS_UNLINKAT, unix.SYS_RENAMEAT2}
