// Package image reads and writes ploop images: a disk in a file, or in several, one above the
// other. Parallels, Virtuozzo and OpenVZ use the format; qemu-img calls it "parallels".
//
// # FORMAT
//
// All numbers are little endian. A sector has 512 bytes.
//
//	+--------+-------------------------+---------+-----------+-----------+--
//	| header | block allocation table  | padding | cluster   | cluster   | ...
//	+--------+-------------------------+---------+-----------+-----------+--
//	0        64                                  data start
//
//	header, 64 bytes
//	 0  magic, 16 bytes: "WithoutFreeSpace" (version 1) or "WithouFreSpacExt" (version 2)
//	16  u32  2
//	20  u32  heads       \ a geometry for guests that ask for one
//	24  u32  cylinders   /
//	28  u32  cluster size in sectors
//	32  u32  entries of the table
//	36  u64  size of the disk in sectors (version 1: u32, then four zero bytes)
//	44  u32  0x746f6e59: open for writing; 0x312e3276: closed, the extension is valid;
//	         0, or a mark of other software: closed, an extension may be older than the data
//	48  u32  data start in sectors (version 1: 0 stands for the end of the table)
//	52  u32  flags: 1: nothing was written; 2: a conversion to the other version was interrupted
//	56  u64  where the extension is, in sectors; 0: nowhere
//
//	table: for each cluster of the disk a u32, where its data are: in sectors (version 1) or in
//	clusters (version 2) from the beginning of the file. 0: what the image below has, or zeros.
//
//	extension, one cluster
//	 0  u64  0xab234cef23dcea87
//	 8  MD5 of all bytes from 24 on
//	24  features, each padded to 8 bytes, until one whose magic is 0:
//	      0 u64 magic | 8 u64 flags | 16 u32 length | 20 u32 0 | 24 data
//
//	dirty bitmap, the feature 0x20385fae252cb34a
//	 0 u64 size of the disk in sectors | 8 id, 16 bytes | 24 u32 sectors for each bit
//	28 u32 n | 32 n times a u64 for a cluster of the bitmap: 0: all bits are 0; 1: all are 1;
//	   else where it is, in sectors
//
// Several files make one disk: what the top has not is in the one below it. The lowest may be the
// plain contents of a disk. There is no mark for zeros, so above an image that has data they are
// stored as a cluster, which is a hole in the file.
//
// # DESIGN
//
// Invariant: at every moment, each entry that is durable in the table names a cluster whose data
// are durable, and that no other entry names. So the order is:
//
//  1. The data of a new cluster are written. The table has it in memory only.
//  2. A flush takes the changed entries, syncs the file, writes the entries, and syncs again.
//  3. Clusters that the table no longer names may be used again only after that.
//
// After a crash the image is as it was at the last flush, or newer; clusters may be in the file
// that nobody names, and are used for new data. If a sync fails, it is not known what the file has,
// and the Disk refuses everything but reads from then on.
//
// A Disk in use can get another top (Push), and give it up again (Drain).
//
// Locks, in this order: a stripe of Disk.stripes for each cluster, shared by those who read or
// write where the table says, and alone for who changes that; then table.mu, then space.mu. An
// entry of the table is changed under both of the first two, so either is enough to read it.
//
// Requests go straight to the file if that is a device itself and the table need not change
// (forward.go). Each other request is worked on by one goroutine: that of its connection, if it has
// time, or else one of its own.
//
// # LIMITS
//
// Clusters have 4 KiB to 64 MiB, disks at most 2^26 clusters (64 TiB with the usual clusters of
// 1 MiB), images at most 256 files. The table is kept in memory, in pages of 4 KiB for 1,024
// clusters. Pages without an allocated cluster take no memory.
package image
