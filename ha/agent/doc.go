// Package agent is the part of high availability that runs on each node: it attends the leading
// metadata server, holds the node's lease, and starts and stops what the leader has it serve.
//
// # DESIGN
//
// Invariants:
//   - A resource is served only while the node's lease is valid, and only by orders that were
//     received since it became valid. When the lease ends, every part is suspended at once,
//     whatever else hangs: no client is answered any more, and none is told anything.
//   - A resource is reported as stopped only when nothing of it is left, and the report names the
//     newest orders that were taken by then. After that only newer orders start it again.
//   - Parts are started in order, each after the one before it, and stopped in reverse. A part that
//     could not be started is stopped too, as something of it may be left.
//   - Parts never go on after another node has had their resource: they are stopped by force, and
//     new ones are started.
//   - A resource is on record from before its first part starts until nothing of it is left. So the
//     daemon's next process knows what a killed one has left.
//   - What cannot be handed over to another node in time is served on.
//
// The lease counts from the moment before a message was sent that the leader has confirmed. So it
// ends here before it ends for the leader, whatever the network delays.
//
// A Directory has a file for each resource on record. It holds the order to serve, as the message
// hapb.Order, and is replaced as a whole.
//
//	SHA256-OF-THE-NAME.order
//
// Goroutines: one attends the leader, with another one for each stream that receives. One watches
// the lease. Each resource has one, which calls its parts; only Part.Suspend is called by others.
// Each chunk server that is being probed has one.
//
// Locks: Agent.mu guards the resources' orders and states. It is not held while parts are called.
package agent
