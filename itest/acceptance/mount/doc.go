// Package mount tests the FUSE mount with file system test suites and under memory pressure.
//
// # Requirements
//
//   - mount-posix: fsx, fsstress, and pjdfstest pass for -posix (1h) while chunk servers are
//     killed, and NBD shows the same files.
//   - guest-mount: Writing through a loop device with 40 MB of free memory does not deadlock.
//
// mount-posix needs fsx and fsstress in PATH and a pjdfstest build ("-pjdfstest DIR"). It skips the
// FreeBSD-specific checks and those for hard links, FIFOs, devices, sockets, and directory link
// counts, which mounts do not support.
package mount
