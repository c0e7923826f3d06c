package cs

import (
	"runtime/debug"

	"golang.org/x/sys/unix"

	"pstorage/cs/store"
)

// hostMemoryShare is the fraction of the host's memory that the tables of one server may take. A
// host can have a dozen servers, and guests.
const hostMemoryShare = 64

// tableMemory returns how many bytes of block tables each of a process's servers may cache.
func tableMemory(servers int) int64 {
	var host unix.Sysinfo_t
	if unix.Sysinfo(&host) != nil {
		return store.DefaultTableBytes
	}
	return tableMemoryFor(int64(host.Totalram)*int64(host.Unit), debug.SetMemoryLimit(-1), servers)
}

// tableMemoryFor leaves half of the process's memory limit for everything else.
func tableMemoryFor(host, process int64, servers int) int64 {
	return max(store.DefaultTableBytes, min(host/hostMemoryShare, process/2/int64(max(servers, 1))))
}
