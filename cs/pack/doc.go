// Package pack is the format of a packed chunk: the blocks of all its layers, optionally
// compressed, in k data shards and m parity shards. A pack never changes, and any k shards restore
// it. R24 in docs/internals/rules.md has the rules for its use.
//
// # Format (version 1, little endian)
//
// A shard is a sparse sequence of 4 KiB pages, no longer than the largest chunk.
//
//	0                       index, padded with zeros to whole pages
//	    0  [8] magic "PSPACK\r\n"
//	    8  u32 CRC32C of the index from byte 12 on, without the padding
//	   12  u32 format version
//	   16  u32 length of the index
//	   20  u8  number of this shard; apart from it and the CRC, all shards have the same index
//	   21  u8  k
//	   22  u8  m
//	   23  u8  codec: 0 none, 1 zstd
//	   24  u64 pack id
//	   32  u64 file id of the chunk
//	   40  u32 index of the chunk in its file
//	   44  u32 blocks in the chunk
//	   48  u64 version of the chunk when it was sealed
//	   56  u32 number of extents
//	   60  u32 number of layers
//	   64      SHA-256 of each shard's body
//	           layers that can be read, ascending, each as a u32
//	           extents, each as three uvarints: layer, first block, count<<2 | kind
//	           with a codec, the size of each slot: a byte, in units of 16 bytes and minus one;
//	           255 is followed by a uvarint, the number of further slots of 4096 bytes
//	1 MiB                   body
//
// The kind of an extent is 1 for zeros, 2 for lost blocks, and 3 for data. Extents of one layer do
// not overlap. Each data block has a slot, in the order of the extents. A slot of 4096 bytes is the
// block itself. A smaller one is a zstd frame and 1 to 16 bytes of padding, the last of which is
// their number.
//
// The stream consists of all slots, followed by the original checksum of each (chunk.BlockCRC). It
// is cut into rows of k units of 1 MiB. The units of the last row are as few whole pages as
// possible, and are padded with zeros. Each row gets m parity units, by a systematic Reed-Solomon
// code over GF(2^8) with the polynomial 0x11d. Its matrix is V times the inverse of V's first k
// rows, where V has r^c in row r and column c. A shard's body is its unit of every row:
//
//	          shard 0     shard 1     shard 2
//	        +-----------+-----------+-----------+
//	row 0   | MiB 0     | MiB 1     | parity    |     2+1, with a stream
//	        +-----+-----+-----+-----+-----+-----+     of 3 MiB
//	row 1   | 2.0 |     | 2.5 |     | p.  |
//	        +-----+     +-----+     +-----+
//
// With k = 1, every parity shard is a copy of the data shard.
//
// # DESIGN
//
// The package does no I/O of its own, and relies on the Store to detect damaged and misplaced
// pages. So a read from a data shard takes one request. Whatever was decoded from parity is checked
// as well: blocks against their original checksums, and whole shards against their SHA-256.
//
// Write and Rebuild hold one row at a time, whatever the size of the pack. An Index and a Reader
// can be used from any goroutine. Goroutines end before the call that started them returns.
package pack
