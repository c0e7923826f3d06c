// Package failover runs a cluster whose hosts take over from each other, with an initiator that is
// not to notice it.
//
// # DESIGN
//
// Each host has a metadata server, a chunk server and a target daemon, and a card on each of two
// switches:
//
//	back    10.77.0.N    eth0    metadata and chunk servers
//	front   10.78.0.N    eth1    initiators
//
// A further host is the initiators', the last one an administrator's. A host whose power is cut
// answers nobody from then on, not even with a reset, as its frames are dropped first.
//
// With NewRouted, host N has the front address 10.78.N.1 instead, and the initiators' host routes
// between those subnets and that of the guests.
//
// A User writes, reads and compares, one request after the other, and logs in again whenever its
// connection breaks. Reserved tries whether others respect its reservation. A Watch asks all the
// time who has the target's address, and notes when two hosts answer.
//
// Goroutines: one for each User and one for each Watch, until they are stopped. All sockets of a
// lab are opened by Lab.connect, which is guarded by a mutex.
package failover
