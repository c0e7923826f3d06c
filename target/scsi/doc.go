// Package scsi models a thin disk: it decodes and executes SPC-4 and SBC-3 commands on a
// block.Device. A transport (target/iscsi) carries the commands and the data; this package does not
// depend on it.
//
// # A command
//
// A command is a Task. The transport makes three calls:
//
//  1. Prepare decodes and validates the CDB. It says how much data-out the command takes, and how
//     large a buffer it needs.
//  2. Start is called with the data-out in the buffer. The task is done at once, or the transport
//     submits its Req to the device, or the logical unit completes the task later.
//  3. Step is called after the device has completed Req. The task is done, or the logical unit
//     submits the next request by itself.
//
// # State
//
// An LU is one volume, with the state that all initiators share: mode parameters, reservations, and
// the medium (only where it can be ejected). A Nexus is one initiator's view of an LU: its unit
// attentions, and whether it prevents removal.
//
//   - The LU decides about persistent reservations, and saves them through the Reservations
//     interface. If the store is durable, they outlive the process. A registration belongs to a
//     nexus as the standard defines it: initiator port and target port.
//   - The transport owns the target port groups, and shows them through the PortGroups interface. A
//     nexus has a copy of its own group's state.
//   - EXTENDED COPY copies between logical units that the same initiator uses. The LU finds them
//     through Peers. The copy submits its requests to their devices, and obeys their reservations
//     and their write protection.
//   - A device that allocates from a shared store (block.Thin) reports how much space the store has
//     left. When that reaches a threshold, the LU tells its initiators once (thresholds.go). No
//     initiator has to ask.
//   - Protection information is not implemented: a command that asks for it ends with INVALID FIELD
//     IN CDB.
//
// # Invariants
//
//   - A task has at most one request at the device. It ends exactly once (Start or Step says so),
//     with its status and, after CHECK CONDITION, sense data. After that it touches no data.
//   - Prepare decides which blocks a command may touch. A command that it refuses reaches no
//     device.
//   - A READ or WRITE that fits the device goes from CDB to request without allocation and without
//     a lock.
//   - While SANITIZE works on the medium, no other command writes to it. Commands that write are
//     counted from Start on, and SANITIZE waits for those under way (writers.go).
//   - Once a change of persistent reservations is answered, no earlier EXTENDED COPY writes through
//     a nexus whose commands the change aborted, or against the new reservation. Once EndCopies has
//     called done, no earlier copy writes to the logical unit at all (copywriters.go).
//   - A SANITIZE operation outlives its task. Before it touches the medium, the LU saves with the
//     volume that the operation is under way, and it removes that when all is done. An LU of the
//     same volume that is created meanwhile also refuses access to the medium, and continues the
//     operation from the saved position (sanitizer.go).
//   - A nexus whose session has ended stays while its commands may be at a device. Until then it
//     holds back the nexus that takes its place (nexusreplacement.go).
//
// # Goroutines
//
// Most work is done on the callers' goroutines. An LU starts others when there is something to do,
// and they end when there is not:
//
//   - one continues commands of several requests (VERIFY, WRITE SAME, UNMAP, ORWRITE);
//   - one executes commands that may block (changes of persistent reservations);
//   - each GET LBA STATUS has one, and so has each command that a standby LU relays (standby.go);
//   - a SANITIZE operation has one, and the LU asks its Host to keep it open meanwhile.
//
// Completions never submit, so a device may hold its own locks while it completes.
//
// # Locks
//
// LU.mu guards the shared state and the list of nexuses, Nexus.mu the unit attentions of one. The
// order is:
//
//	reservations.saving     held while the saved state of the volume is changed and saved
//	LU.mu
//	Nexus.mu or copyWriter.mu
//
// LU.mu, Nexus.mu and copyWriter.mu are not held while calling a device. sanitizer.mu guards the
// task that waits for the operation; nothing is called under it.
package scsi
