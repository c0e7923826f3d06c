// Package loop makes a block device a disk of this host, /dev/loopN, for kernels without an NBD
// client: as a loop device on a file that a FUSE mount shows.
//
// # DESIGN
//
// The file is served by one process (Serve) and made a disk by another (Attach). A process must not
// use its own mount: it would wait for itself. Attach takes the mount away as soon as the loop
// device has the file. So nobody else can open it, and the kernel ends the connection to the server
// when the loop device goes: Serve then returns. The device goes by Detach or, if that was asked
// for, with its last user, as when its file system is unmounted.
//
// If the server dies, requests to the disk fail; none waits.
//
// Memory: pages that are to be written through the server must not wait for the server to get
// memory. So its threads are marked as those of a disk (PR_SET_IO_FLUSHER), if the process may do
// that (pressure.StartFlusher).
package loop
