// Package forward lets several front ends serve one volume, as a live migration requires. One of
// them holds the lease. The others forward their requests to it, and take the lease over when it
// becomes free.
//
// # DESIGN
//
// A Node opens volumes for one front end. If it gets the lease, the device is the volume itself, so
// requests pay next to nothing. Otherwise the device forwards. Twice a second, the node has the
// leader confirm all its routes in one call. A device asks for the lease when its route is not
// confirmed or its session ends, and a refusal tells it where the holder is. A device that has got
// the lease never forwards again: a holder closes the volume only when its own users have left.
//
// Invariants (R19 and R20 in docs/internals/rules.md):
//   - A request without a reply is sent again, in a new session or under the device's own lease.
//     Its earlier copy cannot take effect later: the holder finishes the old session before it
//     begins the new one, and a new lease fences the old holder.
//   - A write is not sent once its client may have failed over to another front end: it has
//     abandoned the write, has replaced its connection (failover.go), or has had time to give up
//     (silence.go).
//   - The holder confirms a revision of the attachments only when the sessions of all hosts
//     detached up to that revision have stopped, and their requests have completed.
//   - A device whose host was detached fails for good, even if the host is attached again.
//   - A device sends nothing until its observers know what other front ends have changed
//     (observers.go).
//   - A flush fails if a write that the device has acknowledged may have been lost.
//
// A node listens only once another front end wants to forward or relay to it. Connections are
// authenticated and encrypted like those to chunk servers.
//
// Goroutines: one accepts connections, and each session has a reader and a writer at both ends.
// The forwarding end also watches for abandoned writes. Each forwarding device has one that asks
// for the lease, and the node one that has the routes confirmed.
//
// Locks: Node.mu, held.mu, session.mu, link.mu, device.mu and routeWatcher.mu are never nested.
// Those of clients, observers, peer and contact come after them.
// None is held while anything blocks.
//
// # Format (version 1); numbers are big endian
//
//	0   4   n: length of the message
//	4   4   CRC-32C of the message
//	8   n   message (forwardpb)
//
// The forwarding side sends a Hello and then Requests. The holder sends a Welcome and then Replies,
// in any order. Both send a heartbeat each second, and end a session after five silent seconds.
//
// The port also carries the requests of standby iSCSI paths (relay.go), one after the other:
//
//	standby host            owner
//	Hello with relay   ->
//	                   <-   Welcome, which starts the time in which the request may begin
//	Relayed            ->
//	                   <-   RelayReply
package forward
