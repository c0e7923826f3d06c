// Package vhost serves volumes to virtual machines over vhost-user-blk. The hypervisor (the
// protocol's front end) shares the guest's memory over a Unix socket, and this package takes
// requests directly from the guest's virtqueues.
//
// The standards are docs/interop/vhost-user.rst of QEMU and the virtio specification (split
// virtqueues, block device). Hosts and guests are little endian.
//
// # A request
//
//  1. The guest's kick wakes the worker of the queue, which takes all available requests
//     (worker.go). It walks each descriptor chain once (chain.go), copies write data to a private
//     buffer (request.go), and records the request in the inflight region (inflight.go).
//  2. The worker submits the batch to the volume (volume.go).
//  3. The goroutine that completes requests copies read data to the guest, logs the dirty pages,
//     publishes the batch in the used ring, and interrupts the guest if it asks for that
//     (complete.go).
//
// # Invariants
//
//   - The device never sees guest memory. Each value in shared memory is read once, and checked.
//   - Shared memory is accessed only within session.access or session.change, which turn a fault
//     into the end of that connection.
//   - A malformed request fails. A malformed ring stops its queue until the guest resets it.
//   - A request is in the inflight region from before it is submitted until after it is published,
//     so the next process repeats exactly the unanswered requests.
//   - A connection that has ended does not touch shared memory again.
//   - The server does not close a connection because the volume is unavailable, except when the
//     hypervisor starts. QEMU 7.2 stops reconnecting if a connection ends during its handshake.
//
// # Goroutines
//
// One for each socket. For each connection, one reads messages, one keeps the volume open, one
// does periodic checks, and one works on each running queue.
//
// # Locks
//
// In the order in which they are taken: Socket.mu, session.mu, queue.mu, volume.mu. None is held
// during a call of the device.
package vhost
