// Package flushcheck finds out whether a disk keeps flushed data through a power cut. A client
// writes numbered blocks, flushes each, and then tells its number to a server on another machine.
// After the cut the client says how far its files go, and the server compares.
//
// # DESIGN
//
// Invariant: the server hears of a block only after its flush has returned. So a disk that keeps
// its promises is never accused.
//
// Invariant: a disk passes only if the server has compared a round, and the machine was restarted
// since that round began. Nothing on the disk under test is needed to find the round.
//
// The client has a goroutine for each file. The server has one for each connection, and Server.mu
// guards its rounds.
//
// # Files
//
// Writer N has the file pstorage-hwflush-check.N, a ring of 1024 blocks. It is filled with the
// blocks 0 to 1023 before the round begins. Block B is at place B*389 mod 1024, so that a rotating
// disk has to seek. Numbers are little-endian.
//
//	bytes 0 to 15        the round
//	bytes 16 to 23       N
//	bytes 24 to 31       B
//	bytes 32 to 4091     random, against disks that compress
//	bytes 4092 to 4095   CRC-32C of the rest
//
// # Protocol
//
// Both sides derive the same Ed25519 key from the code, and prove by TLS 1.3 that they have it. The
// code has 100 random bits, too many to try. Each message is a line of JSON.
//
//	client                      server
//	hello (host, folder)        the round that was cut off, if there is one
//	found (last whole blocks)   the verdict, after which the round is forgotten
//	begin (round, writers)      empty
//	flushed (writer, block)     no answer
//	end                         empty; the round is forgotten
package flushcheck
