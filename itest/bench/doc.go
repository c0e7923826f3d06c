// Command bench compares the speed of pstorage with that of other servers. It measures all of them
// in turns within one run, and reports medians over several rounds, with the processor time and
// memory that the servers used.
//
//	go run ./itest/bench [-time 3s] [-rounds 3] [-only REGEX] [-suite front,fio,copy,cluster,iscsi,protection,disk]
//		[-binary bin/pstorage] [-baseline PATH] [-size 2G] [-long 45s] [-password] [-image FILE]
//
// Suites:
//
//	front    one replica over NBD against nbdkit and qemu-nbd on files, all in the page cache: over TCP, and over a unix socket
//	fio      the same through fio, whose own cost limits it
//	copy     the same through nbdcopy, both ways
//	cluster  three replicas on three chunk servers, each a process of its own; memory idle and under load
//	iscsi    one replica over iSCSI, through libiscsi, against Debian's tgt on a file; and how a slow volume scales with depth
//	protection  one replica over plain, authenticated and encrypted connections
//	disk     three replicas over vhost-user-blk, NBD and iSCSI, against a baseline, Ceph RBD and a raw file
//
// and, only on request, as they take some minutes:
//
//	nvme     one volume over NVMe/TCP and over iSCSI, with the same load generator
//	ceph     writes that are flushed one by one, and what snapshots cost writers, against Ceph RBD
//	packs    a 4+2 volume against three replicas, on seven chunk servers: speed, space and memory
//	cephpacks  Ceph RBD on a 4+2 pool against three replicas, on seven OSDs
//	mount    a file of a mount through fio, against the same volume over NBD and a mount of GlusterFS
//	slowdisk   the main cases of disk on three rotating disks, and a light reader beside a heavy writer
//	slowdisk1  the same with one rotating disk of three
//	delay      the main cases of disk with a network delay between the front end and the chunk servers
//
// # Requirements
//
//   - front, fio, copy: nbdkit and qemu-nbd.
//   - iscsi: cc, libiscsi-dev and tgt.
//   - disk: fio; for iSCSI, cc and libiscsi-dev; for applications, root, FUSE, loop devices,
//     libnbd-bin and postgresql.
//   - slowdisk, slowdisk1, delay: fio and root; for slow disks, also FUSE and loop devices.
//   - slowrebuild, which measures a guest while two rotating disks rebuild from each other: the
//     same, and 6 GB of memory.
//   - ceph, cephpacks: ceph-mon, ceph-mgr, ceph-osd, ceph-common and qemu-block-extra. The option
//     -ceph also needs qemu-storage-daemon.
//   - packs: nbdcopy, with -image.
//   - mount: glusterfs-server.
//
// Suites with absolute thresholds scale them by a peer's speed on the current machine. In the iscsi
// suite, the row nothing is a target that replies without doing any I/O, which shows the limit of
// the single-threaded initiator.
//
// # Comparing two versions
//
// The suites disk, slowdisk, slowdisk1, and delay run three chunk server processes with default
// settings. A row uses the same front end on every cluster. In disk, that is vhost-user-blk unless
// the row's name begins with NBD or iSCSI. The other suites use fio's NBD engine over TCP. They
// default to "-size 512M -time 2s -long 4s".
//
// Rows without a target of their own, and all p99 latencies, must be within 15% of the baseline.
// Each cluster needs three times -size in TMPDIR, and as much memory for warm reads. Rows that
// create a volume for each run delete them after the last round, and need up to 1 GB for each run.
// A missed target does not change the exit code.
//
//   - Flushes. Every run of writes ends with a flush, except over iSCSI. The suite reports the time
//     beyond the planned end as its duration. With fsync=32, the vhost-user-blk client sends one
//     flush after 32 writes, whereas fio fills each free slot with another flush until one
//     completes.
//   - vhost-user-blk. The client in target/vhost/vhosttest uses one queue for each volume. Random
//     requests visit each block once per pass, on volumes of up to 1,048,576 blocks. No guest runs,
//     so the cost of VM exits is missing.
//   - 16 volumes. Each has 16 MiB, is fully written, and gets one request at a time. A log is
//     sequential 8 KiB writes, each followed by a flush. The 70/30 mix flushes after eight writes.
//   - iSCSI uses one session of libiscsi. Durable writes are compared with the same LUN under
//     write-cache=on, never flushed. A baseline without that attribute gets FUA for durable writes.
//   - Encryption. With -password, 1 MiB reads also run on plain, an unencrypted cluster of the same
//     binary.
//   - Cache. The machine is synced before each run. Chunk files are evicted before cold reads and
//     the 70/30 mix, and locked in memory for warm reads. Cold reads stop when they have read the
//     volume's size. A "read B/B" well below 1 means that they have hit a cache.
//   - Across 512 GiB. The volume has one block in every 4 MiB, and requests use only those. It has
//     the files and block tables of a full volume, but takes about 3 GiB in each cluster. Its
//     memory use appears with each round, not in the summary. Flushes are those of all three
//     servers together. Count them without -baseline, because the idle cluster's background syncs
//     use the same disk.
//   - Commits model a database on 32 GiB with one page in every MiB. Each of 4,096 commits writes 8
//     KiB to a log and one random page, and then flushes. The row during a deletion counts from the
//     command until the layer is merged. So does the row of merged replicas, which runs without
//     commits and counts flushes for each replica. For a disk with a journal, set TMPDIR to one.
//   - Warm-up. Before each run across 512 GiB, each binary reads every block or writes to every
//     chunk once. That fills the table caches or the activity logs. Files are then evicted as
//     usual. Reads stop after 131,072 requests, one for each block. These rows get at most three
//     rounds, of at least 5 seconds. The idle row has no warm-up, and runs for at most 1.5 seconds.
//   - Latency. The p99 of the mix is that of its reads or of its writes, whichever is higher. Where
//     each write is flushed over vhost-user-blk, the same applies to writes and flushes.
//   - Applications use ext4 on a loop device with direct I/O over nbdfuse, which adds latency to
//     both binaries. The mkfs row times mkfs.ext4 on a new volume, unpacking Go's source tree, and
//     the unmount. pgbench runs eight clients at scale 10 with PostgreSQL's default settings. The
//     user postgres must be able to enter TMPDIR. It gets at most three rounds of at least 8
//     seconds. With snapshots, one is taken and the previous one deleted every 2 seconds.
//   - References. A used clone, with a tenth of its blocks overwritten, is compared with a fresh
//     one, a delay with the same relay without delay, and the light reader with itself alone. The
//     light reader sends 100 reads per second while another volume receives flushed 4 KiB or
//     unflushed 128 KiB writes.
//   - Scrubbing runs as usual, and its reads count toward the bytes read from disk. It can start
//     earlier in one cluster than in the other, which matters on slow disks. "-set
//     mds.wd.verify_chunks=0" disables it.
//   - Health and memory are sampled twice a second, so a shorter blocked state can be missed. The
//     sum of RSS counts the program's code once for each of the five daemons; PSS counts it once.
//
// # Counts
//
// Counts appear with each round and in a table of medians. They vary less than rates, but those of
// the whole machine or disk are valid only if nothing else runs.
//
//   - CPU us: microseconds of the daemons' processor time per read or write.
//   - switches: context switches of the machine per read or write.
//   - read B/B: bytes that the daemons read from disk per byte read.
//   - written B/B: bytes written to the disk per byte written, including a sync after the run.
//     Three replicas need 3.
//   - flushes/write: flushes of the disk's cache per write.
//
// # Simulated hardware
//
// itest/harness/slowdisk mounts ext4 on a loop device whose data is in memory. The device serves
// one request at a time, at 150 MB/s plus 8 ms for a seek. Skipping forward costs the time to pass
// over the gap, up to that of a seek. The request after a cache flush always pays for a seek. The
// device has no cache and alternates between reads and writes itself, because a loop device leaves
// the kernel's I/O scheduler nothing to reorder. The delay applies only during a run. If a run
// overruns by 6 seconds, the suite removes the delay and marks the result "cut short".
//
// itest/harness/relay delays the replies on the front end's TCP connections. It uses processor time
// on the same machine, and hides the effect of the delay on TCP's windows. Waking an idle processor
// lengthens the delay, especially in a virtual machine.
//
// # DESIGN
//
// A contender is a set of processes that serve a volume. In each round, each benchmark runs on
// every contender in turn, so that other load on the machine affects all alike. Figures are medians
// over the rounds. The processor time is that of the contender's processes, from /proc. If the
// ratio of the first two contenders is close to the expected one, they are measured four times as
// often.
package main
