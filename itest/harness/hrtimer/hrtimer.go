// Package hrtimer sleeps with a precision of microseconds. The Go runtime's timers round up to a
// millisecond in an idle process, which is too coarse to imitate a network or a disk.
package hrtimer

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Timer is a kernel timer that one goroutine at a time may use.
type Timer struct {
	fd   int
	file *os.File
}

// New returns a timer. The caller must close it.
func New() (*Timer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("timerfd_create", err)
	}
	return &Timer{fd, os.NewFile(uintptr(fd), "timer")}, nil
}

// SleepUntil returns at the given time, or immediately if that time has passed.
func (t *Timer) SleepUntil(when time.Time) error {
	left := time.Until(when)
	if left <= 0 {
		return nil
	}
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(left))}, nil); err != nil {
		return os.NewSyscallError("timerfd_settime", err)
	}
	var expirations [8]byte
	_, err := t.file.Read(expirations[:])
	return err
}

// Close releases the timer.
func (t *Timer) Close() error { return t.file.Close() }
