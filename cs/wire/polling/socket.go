package polling

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The calls below do not wait, not even on sockets of TakeBlocking. So they are not announced to
// the Go scheduler (RawSyscall): in an idle process, announcing would wake the scheduler's watchdog
// thread, which costs more than the call.

// Receive reads the data that have arrived. It returns EAGAIN if there are none.
func Receive(fd uintptr, p []byte) (int, syscall.Errno) { return receive(fd, p, unix.MSG_DONTWAIT) }

func receive(fd uintptr, p []byte, flags uintptr) (int, syscall.Errno) {
	n, _, errno := syscall.RawSyscall6(unix.SYS_RECVFROM, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)), flags, 0, 0)
	received(fd)
	return int(n), errno
}

// Peek is Receive without taking any data.
func Peek(fd uintptr) syscall.Errno {
	var b [1]byte
	_, errno := receive(fd, b[:], unix.MSG_DONTWAIT|unix.MSG_PEEK)
	return errno
}

// SendBytes is Send of a single buffer.
func SendBytes(fd uintptr, p []byte) (int, syscall.Errno) { return send(fd, p) }

func send(fd uintptr, p []byte) (int, syscall.Errno) {
	sending(fd)
	n, _, errno := syscall.RawSyscall6(unix.SYS_SENDTO, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))),
		uintptr(len(p)), unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL, 0, 0)
	return int(n), errno
}

// ReceiveInto is Receive into several buffers.
func ReceiveInto(fd uintptr, iovecs []unix.Iovec) (int, syscall.Errno) {
	defer received(fd)
	return message(unix.SYS_RECVMSG, fd, iovecs, unix.MSG_DONTWAIT)
}

// Send sends as much of the buffers as the socket takes. It returns EAGAIN if that is nothing.
func Send(fd uintptr, iovecs []unix.Iovec) (int, syscall.Errno) {
	if len(iovecs) == 1 { // cheaper for the kernel than a list
		return send(fd, unsafe.Slice(iovecs[0].Base, iovecs[0].Len))
	}
	sending(fd)
	return message(unix.SYS_SENDMSG, fd, iovecs, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL)
}

func message(call, fd uintptr, iovecs []unix.Iovec, flags uintptr) (int, syscall.Errno) {
	m := unix.Msghdr{Iov: unsafe.SliceData(iovecs)}
	m.SetIovlen(len(iovecs))
	n, _, errno := syscall.RawSyscall(call, fd, uintptr(unsafe.Pointer(&m)), flags)
	return int(n), errno
}
