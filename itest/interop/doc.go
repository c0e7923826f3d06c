// Package interop tries pstorage with two Go libraries for its protocols: gostor/gotgt (iSCSI) and
// pojntfx/go-nbd. go-nbd is a client of the NBD front end. The servers of both are clients of
// blockstore, and so peers of the front ends: they serve the same volumes, and are measured beside
// them.
//
// It is a module of its own, so that the product does not depend on them. make interop runs it.
//
// # DESIGN
//
// Invariant: the tests run in a network namespace of their own, since gotgt listens on all
// addresses and asks for no password.
package interop
