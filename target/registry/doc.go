// Package registry has a node serve the iSCSI targets that are registered for it at the metadata
// servers. An Agent asks the metadata servers for these targets, has an iscsi.Server serve them on
// their own addresses, and reports their state and their sessions.
//
// # DESIGN
//
// Invariants:
//   - The node serves the targets that the metadata servers have named last. While they do not
//     answer, it continues.
//   - If a target has an account whose secret is not known, the target is not served, rather than
//     without authentication.
//   - A target is served on its own portals, and nothing listens on an address that no served
//     target names.
//   - A revision of a target is reported as enforced only when the initiators and LUNs that it
//     leaves out have no command at a volume any more.
//   - The agent reports a target as gone only when no initiator is logged in, no request is at its
//     volumes, and these are closed: from then on another node may serve it. Until then this node
//     does not start it again either. Commands that hang are given a time limit; closing the
//     volumes ends them.
//
// A servedTarget is a target that is served, or that is ending. It goes from serving to ending
// once, and is forgotten at its end. A target that should run again gets a new one.
//
// Goroutines: one calls the metadata servers, and updates the served targets and the listeners by
// their answers. Each listener has one, and so has each served target that is ending. During a
// call, one more ends the call when there is something new to report. Two more run once the node
// has a target that spans hosts (spanning.go).
//
// Locks: Agent.mu guards the served targets and those that should run. It is not held during calls
// to the metadata servers, nor to iscsi.Server, which calls back with its own locks held. The
// listeners belong to the one goroutine, except for the flag that a listener is down.
package registry
