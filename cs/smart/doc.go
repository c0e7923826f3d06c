// Package smart watches the disks of a host for a daemon: it finds the devices below the daemon's
// directories, asks smartctl for their health, measures their load, and reports to the leading
// metadata server (package meta/monitoring/disks).
//
// A daemon names its directories, and needs to do nothing else:
//
//	monitor.Watch(smart.Cache, 0, "/ssd/cache")
//
// # DESIGN
//
// Invariant: nothing that smartctl or a disk does holds up the daemon or its reports. A check that
// has no result never ends a warning, since a disk that stops answering is not repaired.
//
// One goroutine reports, and reads only sysfs. Another one runs smartctl, for one disk at a time. A
// smartctl that cannot be killed keeps a goroutine, and no other is started for its disk meanwhile.
// Each call of Watch has a goroutine until the file system has said on which device the path is.
//
// Monitor.mu is never held during a system call.
package smart
