// Package volumes tests snapshots, clones, I/O limits and the REST API at scale.
//
// # Requirements
//
//   - snapshots: Ten snapshots of a 1 TiB thin volume under load each pause writes for less than 50
//     ms and add less than 50 ms of latency. The write rate over the next 2 s is at least 70% of
//     the baseline.
//   - snapshot-reads: A volume with 30 snapshots delivers at least 80% of the read IOPS of one
//     without.
//   - snapshot-clones: 100 clones are created within 5 s and use at most 10% more space than the
//     image and their own writes.
//   - clone-guests: 100 clones of a snapshot or a volume are created within 10 s, by one command or
//     by one command each.
//   - lists: ls prints a filtered page of 100 among 10,000 volumes within 50 ms.
//   - api-creations: 1,000 creations through the REST API, 50 at a time, give exactly 1,000 volumes
//     although the leader is killed and every request is repeated.
//   - api-lists: The median page of a list of 10,000 volumes takes less than 50 ms through the REST
//     API.
//   - api-client: A client that oapi-codegen generates from the served document runs the main
//     operations. It needs the Go module proxy.
//   - limits, limits-mount: fio stays within 5% of an inherited limit over NBD, iSCSI (through
//     qemu-nbd), a forwarding front end, a mount, and ploop.
//   - limits-cost: The read IOPS without a limit and below a limit have overlapping ranges.
//   - limits-backlog: With minutes of queued requests, a snapshot, a clone, a forced detach, and a
//     shutdown each take at most 5 s.
package volumes
