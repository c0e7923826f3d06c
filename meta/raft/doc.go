// Package raft has no code. Its subpackages support the replicated log: its storage, positions in
// it, and the IDs that keep a retried command from being applied twice.
package raft
