// Package nbd serves the volumes of a catalog over the Network Block Device protocol: fixed
// newstyle negotiation, TLS, simple and structured replies, extended headers, and metadata
// contexts. These are base:allocation and, if the catalog knows older states of an export
// (block.Historian), the changes since them.
//
// The standard is doc/proto.md of the NBD project; for extended headers, that of its branch
// extension-ext-header. This package uses the names of the standard.
//
// # Format (big endian)
//
//	greeting    S: 8 "NBDMAGIC"  8 "IHAVEOPT"  2 handshake flags        C: 4 client flags
//	option      C: 8 "IHAVEOPT"  4 option  4 length  data
//	reply       S: 8 0x3e889045565a9  4 option  4 type  4 length  data
//	export      S: 8 size  2 transmission flags  124 zeros unless NO_ZEROES
//	            (the answer to EXPORT_NAME)
//
//	request     C: 4 0x25609513  2 flags  2 type  8 cookie  8 offset  4 length
//	            (WRITE: length bytes)
//	simple      S: 4 0x67446698  4 error  8 cookie  (READ: length bytes)
//	structured  S: 4 0x668e33ef  2 flags  2 type  8 cookie  4 length  payload
//
// With extended headers, these take the place of the last three:
//
//	request     C: 4 0x21e41c71  2 flags  2 type  8 cookie  8 offset  8 length
//	            (write, or flag PAYLOAD_LEN: length bytes)
//	reply       S: 4 0x6e8a278c  2 flags  2 type  8 cookie  8 offset  8 length  payload
//
// # A request
//
//  1. The connection's receiver reads what has arrived, with one system call, and parses all
//     requests in it (receive.go, parse.go). Payloads stay where they were read. Big ones that have
//     not fully arrived are read into buffers of their own.
//  2. It checks each request (validate.go), and reserves the space of all replies in one buffer,
//     header and data together, in order (replyspace.go).
//  3. It submits the requests to the device as one batch.
//  4. If the device completes requests at once, their replies are adjacent, and one write sends
//     them.
//  5. If it completes a request later, the goroutine that completes it sends the reply (outbox.go),
//     unless the receiver is at work. The receiver then sends the reply before it waits again.
//
// The device leaves writes to the page cache to the receiver. It does them when nothing more has
// arrived, or when it has read much already. If that takes long, another goroutine continues to
// receive (package handoff).
//
// Some requests would make the receiver wait, or need several requests to the device: BLOCK_STATUS,
// CACHE, very long ranges, and ranges that begin or end within a sector. Another goroutine of the
// connection executes them, one after the other (task.go, unaligned.go).
//
// # TLS
//
// Requests take the same path. The link decrypts all records that one system call has brought. It
// encrypts a whole batch before it sends the batch with one system call (tlslink.go).
//
// Go's TLS connection waits when it writes, and is unusable once a write has failed. But a
// completer must not wait. So the TLS connection writes to memory, and the link sends as much of
// the ciphertext as the socket takes (tlsbuffer.go).
//
// # Invariants
//
//   - A request's memory (reply space, payload) belongs to the device from Submit to completion,
//     even if the connection ends meanwhile. Buffers have reference counts, and the device is
//     closed after it has completed all requests of the connection.
//   - Every request that was read gets exactly one reply, unless the connection fails first, or
//     the request has found no space and its client will send it again (space.go).
//   - Complete never waits: it queues replies, and sends what the socket takes at once.
//   - If TLS is required, the server reveals nothing before TLS has begun. Nothing that was
//     negotiated before TLS holds afterwards.
//   - The memory that clients can make the server hold is limited, for each connection and in total
//     (config.go). The server stops reading from a client that does not read its replies.
//
// # Goroutines
//
//   - One for each listener, in Serve.
//   - Two for each connection: one negotiates and then waits for the end, one receives.
//   - Further ones for a connection, when needed: one while its socket is full, or while the
//     receiver has more to read from the device (sendBlocked); one while there are requests that
//     would make the receiver wait; one while it waits for memory that other connections use; and
//     one for each request that the server will repeat.
//
// # Locks
//
// In the order in which they are taken:
//
//	Server.mu                  connections, counters of ended ones
//	conn.mu                    requests, queue of replies, counters
//	account.mu and memory.mu   memory
//
// TLS also has tlsBuffer.mu. sharedBinding.mu comes before conn.mu, and covers the record's store.
// No other lock is held during a system call or a call of the device. The right to send on a
// connection is a token, conn.sending, not a lock: a goroutine that finds it taken leaves its
// replies in the queue.
package nbd
