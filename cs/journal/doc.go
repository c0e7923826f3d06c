// Package journal is the write journal of a chunk store. It is a log in the form of a ring: each
// record holds new content of some blocks. One sync of the journal makes writes to any number of
// chunk files durable.
//
// # Format (version 3, little endian)
//
// The file "journal" in the journal's folder:
//
//	0        header, slot A, 4096 bytes
//	4096     header, slot B, 4096 bytes
//	8192     ring, a multiple of 4096 bytes, written in full when the journal is made
//
// A header is written to one slot, synced, and then written to the other with the next generation.
// The valid one with the higher generation counts. Only a change of the first record needs both
// slots.
//
//	 0  [8] magic "PSJOURN\n"
//	 8  u32 format version
//	12  u32 so many records, from the first that counts, were durable; zero before version 3
//	16 [16] id of the journal: its store knows it
//	32  u64 bytes in the ring
//	40  u64 generation
//	48  u64 where the first record that counts begins: bytes since the run began; modulo the ring's size it is the place in the ring
//	56  u64 that record's number
//	64  u32 CRC32C of bytes 0 to 63 and the entries
//	68 [24] per entry that the header repeats, up to 167: u64 number, u64 file id, u32 index, u32 layer
//	        zeros
//
// A record begins at a multiple of 512 and may go on at the ring's beginning:
//
//	 0  u32 magic "PSJR"
//	 4  u32 CRC32C of bytes 8 to 63, the sums and the tags, seeded with the journal's id
//	 8  u64 number
//	16  u64 records with lower numbers than this were durable when it was written
//	24  u64 file id
//	32  u32 index of the chunk
//	36  u32 layer
//	40  u32 first block
//	44  u32 blocks
//	48  u32 code: 0 or 1 of package chunk, of all blocks, and that is all; 3: all are lost (chunk.Lost);
//	        4: each block has a sum, a tag and data; 2 (version 1): the same without tags;
//	        5: an Entry, with 0 blocks
//	52      zeros
//	64  u32 per block: its sum
//	   [16] per block: its tag, the AES-GMAC of its data with the id as the key and a nonce of zeros
//	        zeros, to a multiple of 512
//	        data of the blocks, each of which must match its sum and its tag
//
// The sync that makes an entry durable includes a header that repeats it, and later headers confirm
// it. So damage to the end of the ring cannot hide an entry. Entries need no new version, because
// releases before 0.6 refuse a store that may have any.
//
// The upper 20 bits of a record's number are its run, the lower 44 count the records of the run.
// Each time the journal is opened, a new run begins with an empty ring. Old data in the ring never
// pass for a record: records of an earlier run or an earlier lap have another number, and those of
// an earlier journal have another seed.
//
// # DESIGN
//
// Invariants:
//   - Records are written one after the other, in the order of their numbers. If the process is
//     killed, all of them are whole except perhaps the last.
//   - Records are collected in memory and written together (group commit). A record is written
//     before Append returns if it supersedes another one, so the loss of the others in a crash
//     of the process never makes a replay undo a change.
//   - Holds reports every block to which a replay may apply a record.
//   - Space is reused only when a header that no longer refers to it is durable.
//   - After a crash, all records from the header's start position up to the first incomplete one
//     count. If the header or a later record shows that the incomplete one had been durable, it is
//     not a torn tail but damage (ErrDamaged): writes that were promised to be durable are missing.
//   - A failed write or sync of the file is not repeated (R8). The journal fails all calls from
//     then on.
//
// Space: a writer reserves space before it appends, without holding a lock that a checkpoint needs,
// and waits while the ring is full. When half of the ring is used, the journal asks for a
// checkpoint (Options.Full). The last page of the ring is never used, because the last page of a
// record is padded with zeros.
//
// The package starts no goroutines. Locks, in this order: syncing (held for a sync or the write of
// a header), writing (held to write records), mu (held to add a record in memory). Reserving space
// takes no lock unless the caller has to wait.
package journal
