// Package iscsi is an iSCSI target (RFC 7143) for the volumes of a block.Catalog. It moves commands
// and data; target/scsi executes the commands.
//
// Targets says which LUNs there are, and who may use them. Without it, target iqn-prefix:NAME has
// the volume NAME as its LUN 1, for every initiator.
//
// # A command
//
//  1. The session's reader receives as many PDUs as one system call brings.
//  2. It has target/scsi decode the commands, copies their data to buffers from pools, and hands
//     all requests to the device in one call.
//  3. The device completes them in batches, on any goroutine. That goroutine puts the answers into
//     the outbox, and writes them with one gathered system call that does not block.
//  4. Only when the socket is full, the writer goroutine waits for it and sends the rest.
//
// A task is in one of these states, which change under session.mu:
//
//	receiving    its data arrives
//	running      it is at the device
//	aborted      the reader drops it
//	aborting     it ends when the device completes it; the functions in task.waiters are then called
//	cleared      it receives its data, and then ends with BUSY
//
// An abort turns a receiving task to aborted, and a running one to aborting. If another initiator
// than the task's own has asked for the abort, a receiving task turns to cleared instead, and the
// task's own initiator gets BUSY in either case.
//
// # LUNs and volumes
//
// A volume is open as one logical unit (unit), however many targets and sessions use it. A session
// has a path to each LUN of its target. If a volume cannot be opened, or its reservations cannot be
// loaded, its LUN identifies itself and answers BUSY to everything else. The session tries again to
// open it, while the other LUNs work (unopened.go).
//
// When the description of a target changes, the reader of each of its sessions adds and removes
// paths. Only the reader changes the list.
//
// A session has paths only to the LUNs of its host groups (package san). On a host that is not the
// owner of a spanning target, the paths open no volume (standby.go), and the owner executes what
// they relay (relayed.go).
//
// While a logical unit works in the background (SANITIZE), its volume stays open without sessions.
// Drain, Changed and Shutdown end that work if no target has the volume any more (work.go).
//
// # Memory
//
//   - A small buffer for data that is already on its way is given at once, as the command window
//     limits their number. Any other request for a buffer waits, in order, until the session and
//     all sessions together have room.
//   - The first megabyte of a session is its own, so that no other session can starve it.
//   - If several LUNs of a session are used, each gets at most half of the session's commands and
//     memory.
//   - Of the memory that all sessions share, a unit gets no more than it leaves to the others, so
//     that volumes that hang cannot use it up. A command that waits for this does not hold up the
//     other LUNs of its session.
//   - An idle session has no receive buffer.
//
// The goroutine that frees memory wakes the reader of a session that waits for it. Only readers
// start tasks.
//
// # Invariants
//
//   - A command is answered once or, if its own initiator has aborted it, never. A task management
//     function and a logout are answered only when the commands that they end can no longer touch
//     data.
//   - Once a session was replaced by another, it begins no further command. A logical unit answers
//     BUSY to the new session as long as a command of the old one can touch its volume. So no old
//     command can undo a write that the new session has had acknowledged, and a volume that hangs
//     does not keep the initiator from the others.
//   - If an initiator port knows a volume by a LUN, that LUN leads to no other volume for it until
//     it has logged out, or begins like a host that was restarted (claims.go). Otherwise it would
//     write the data of one volume to the other.
//   - The memory that a client can make this package hold is limited, whether or not it reads or
//     sends: commands by the CmdSN window, their buffers by the budget, other replies because no
//     further requests are read. What clients use beside that is limited for all of them together
//     (overflow).
//   - A volume that hangs holds up no other: this package waits for a device only where it must.
//   - A READ or WRITE in steady state allocates nothing.
//   - No initiator is logged in to a target that Targets does not have. After a login has joined
//     the target, it looks the target up again. So either the login sees that the target is gone,
//     or the goroutine that ends the target's sessions sees the login.
//
// # Goroutines
//
// A session has one connection (MaxConnections=1), and these goroutines:
//
//   - that of the login, which waits for the end of the session;
//   - the reader, which also does the work that the device leaves to it (writes to the page cache),
//     and is relieved by another goroutine if that takes long (package handoff);
//   - the writer;
//   - a timer that pings a silent initiator;
//   - one for each volume that is being opened.
//
// Others enter through Complete (devices), abortPathCounted (resets by other sessions) and wake.
//
// # Locks
//
// In the order in which they are taken:
//
//	target.updating
//	Server.mu
//	target.mu or unit.mu
//	session.mu          never those of two sessions at once
//	those of scsi.LU, and budget.mu
//
// The fields that belong to one goroutine are grouped so in session.
//
// # What is left out
//
// Several connections for a session, error recovery levels above 0, and markers are not negotiated.
// Authentication is in chap.go, with the reasons why it is safe.
package iscsi
