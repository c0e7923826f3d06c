package files

// # DESIGN
//
// A Client is a Namespace on a cluster. Names, owners and times are the metadata servers'; the
// client keeps no copy of them. It keeps an inode for each file that is open, or that it still
// holds. All Files of one file share that inode, and so see the same content.
//
// An inode has its content in one of two forms:
//
//   - small: the whole content, at most MaxSmall bytes, as the metadata servers have it, with the
//     changes made since. They replace it as a whole, if it has not changed meanwhile. The first
//     write claims the file, which keeps other writers out as a lease does (opens.go).
//   - volume: the lease is held, and a block device shows the file up to its capacity.
//
// A small file becomes a volume when it outgrows MaxSmall, or when its name is removed while it is
// open. Nothing goes the other way.
//
// # Length (R15)
//
// The client knows the length; on record is the length of the last Sync or Commit. Invariants:
//
//   - Nothing is written beyond the capacity on record.
//   - Bytes from length up to tainted may be something else than zeros. They are cleared before the
//     file grows over them.
//   - A length is put on record when the data below it are durable, or when what power could bring
//     back there are zeros (volume.reverts).
//   - A truncation puts the shorter length on record before it clears anything, and never a longer
//     one than there was.
//
// # Leases
//
// Invariants:
//
//   - The lease is kept while the file is open for writing.
//   - Whoever has the file open for writing does not write after another mount has (inode.adopt,
//     inode.commitSmall).
//   - Acknowledged writes are dropped only together with a record in inode.losses.
//
// # Locks
//
// In the order in which they are taken: inode.mu, record.mu, Client.mu, opens.mu. inode.mu is held
// shared by reads and writes within the length, and exclusively by whatever changes the length or
// the form. Client.mu is never held during a call. Whoever only describes a file waits for none of
// them but Client.mu.
