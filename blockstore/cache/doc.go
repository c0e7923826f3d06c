// Package cache is the read cache of a client: it keeps blocks of volumes in a file on an SSD of
// the client's host. It never holds the only copy of anything, so its answer to any doubt is to
// forget.
//
// # DESIGN
//
// The file is divided into slots. A slot stands for 64 KiB of one volume, and has some or all of
// their 16 blocks. The index is in memory, with the checksums of the blocks: so a block that the
// SSD has not written, or has written elsewhere, fails its checksum like one that has rotted.
//
// A block is admitted when it is missed for the second time (admit.go), to the main area. What is
// read first after a volume was opened is admitted at once, to the boot area. Long sequential reads
// are admitted to neither. Each area evicts by CLOCK.
//
// Blocks are written with direct I/O and read through the page cache (pagecache.go), so only blocks
// that are hit take memory. The caller's goroutine copies a hit that is in the page cache (hit.go).
// Other hits are read from the SSD in groups (read.go).
//
// Invariants (the rule "Cache" of docs/internals/rules.md):
//
//   - A valid block has the bytes that the volume has. The client keeps this true by the range
//     locks that it has anyway: it calls Invalidate when a write has locked its range, and Lookup
//     and Fill while a read has. Fill takes a copy and writes it later; if Invalidate comes
//     meanwhile, the block does not become valid.
//   - Blocks belong to a generation of their volume. Attach continues the last generation only if
//     that was detached clean, and the new lease has the very next epoch: then nobody else has held
//     the volume. Blocks of other generations are never found again, and wait to be evicted.
//   - A slot is not evicted, and a block not written, while the SSD is at work on it.
//   - The index in the file counts only if the header says "clean". New removes that mark, durably,
//     before any slot is written. Close sets it when slots and index are durable.
//   - No request waits for the SSD longer than stallLimit. Its reads go to a buffer of the cache,
//     and are copied to the caller's only if they come in time and verify.
//
// Goroutines: one for each group of reads and for each write of the SSD, at most maxReads and
// maxWrites.
//
// Locks: Cache.mu guards the index. It is never held during I/O or a call of a Reader, so callers
// may hold locks of their own.
//
// # Format
//
// Numbers are little endian. A block's checksum is the low half of its XXH64; others are CRC32C.
//
//	| header, 64 KiB | slots of 64 KiB: boot area, main area | index |
//
// The header lies within one sector, and the rest of its space is not used:
//
//	 0  8  magic "PSTCACHE"
//	 8  4  version: 2
//	12  4  flags: 1 clean, 2 blocks have checksums
//	16  4  slots; an eighth of them, rounded down, is the boot area
//	20  4  volumes in the index
//	24  4  entries in the index
//	28  4  checksum of the index
//	32  4  hand of the boot area's clock, counted from the area's first slot
//	36  4  hand of the main area's clock
//	40  4  checksum of the bytes before
//
// The index has the volumes, and then an entry for each slot with valid blocks:
//
//	volume                                entry
//	 0 16  cluster                         0  4  slot
//	16  8  file                            4  4  volume: its place in the index, from 0
//	24  8  when that was created           8  8  offset in the volume, in units of 64 KiB
//	32  8  epoch of the last lease        16  2  valid blocks, the first in bit 0
//	40  8  the file's count of losses     18 64  their checksums, if blocks have any
//
// A file with this magic and anything else amiss, another version included, starts empty. A file
// without the magic is not touched, unless its creation was cut off.
package cache
