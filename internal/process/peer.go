package process

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Peer returns the ID of the process that connected to a Unix socket. It returns 0 for other
// sockets, and for a process outside this PID namespace.
func Peer(conn syscall.Conn) (pid int) {
	peer, _ := credentials(conn)
	return int(peer.Pid)
}

// PeerUser returns the effective user ID of the process at the other end of a Unix socket.
func PeerUser(conn syscall.Conn) (uid int, known bool) {
	peer, known := credentials(conn)
	return int(peer.Uid), known
}

func credentials(conn syscall.Conn) (peer unix.Ucred, known bool) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails if the connection is closed here
			if found, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
				peer, known = *found, true
			}
		})
	}
	return peer, known
}

// TCPPeer returns the ID of the process that holds the other end of a TCP connection, or 0 if it is
// on another host or not visible. Linux cannot name it, so TCPPeer searches the open files: first
// those of the likely processes, then those of the newest.
func TCPPeer(conn net.Conn, likely []int) (pid int) {
	peer, _ := conn.RemoteAddr().(*net.TCPAddr)
	own, _ := conn.LocalAddr().(*net.TCPAddr)
	if peer == nil || own == nil {
		return 0
	}
	socket, err := netlink.SocketGet(peer, own) // it compares only the ports
	if err != nil || socket.INode == 0 || !socket.ID.Source.Equal(peer.IP) || !socket.ID.Destination.Equal(own.IP) {
		return 0
	}
	for _, pid := range slices.Concat(likely, newestFirst()) {
		if holds(pid, fmt.Sprintf("socket:[%d]", socket.INode)) {
			return pid
		}
	}
	return 0
}

func newestFirst() (pids []int) {
	entries, _ := os.ReadDir("/proc") // without it, no process is visible
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			pids = append(pids, pid)
		}
	}
	slices.SortFunc(pids, func(a, b int) int { return b - a })
	return pids
}

func holds(pid int, file string) bool {
	dir := fmt.Sprintf("/proc/%d/fd/", pid)
	descriptors, _ := os.ReadDir(dir) // the process may have ended, or belong to another user
	return slices.ContainsFunc(descriptors, func(fd os.DirEntry) bool {
		link, _ := os.Readlink(dir + fd.Name())
		return link == file
	})
}
