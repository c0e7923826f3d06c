// Package process identifies other processes of this host.
package process

import (
	"bytes"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Identity returns PID.START.BOOT, which no other process shares, or "" if it is unknown.
func Identity(pid int) string {
	const startField = 19 // counted from the end of the command name, which can contain anything
	stat, statErr := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	boot, bootErr := os.ReadFile("/proc/sys/kernel/random/boot_id")
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if statErr != nil || bootErr != nil || len(fields) <= startField {
		return ""
	}
	return fmt.Sprintf("%d.%s.%s", pid, fields[startField], bytes.TrimSpace(boot))
}

// Peer returns the ID of the process that connected to a Unix socket. It returns 0 for other
// sockets, and for a process outside this PID namespace.
func Peer(conn syscall.Conn) (pid int) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails if the connection is closed here
			if peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
				pid = int(peer.Pid)
			}
		})
	}
	return pid
}
