package disk

import (
	"errors"
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// denyRingEnter makes io_uring_enter fail on the calling thread, as a container's profile can.
func denyRingEnter() error {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_IO_URING_ENTER, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if _, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(program))); errno != 0 {
		return errno
	}
	return nil
}

func TestARingThatCannotBeEnteredIsNotUsed(t *testing.T) {
	runtime.LockOSThread() // the thread and its filter end with the test
	if err := denyRingEnter(); errors.Is(err, unix.EINVAL) {
		t.Skip("the kernel has no seccomp filters")
	} else if err != nil {
		t.Fatal(err)
	}
	if _, err := newReadThread(); err == nil {
		t.Error("reads would be queued, and never complete")
	}
}
