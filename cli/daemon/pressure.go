package daemon

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// flusherMark is set in the environment of a process that was started anew by SurvivePressure.
const flusherMark = "PSTORAGE_IO_FLUSHER=1"

// SurvivePressure prepares a process that the kernel needs to free memory: to write pages back, it
// waits for this process, which must not wait for free memory itself, nor for its own pages to be
// read back.
//
// Threads inherit the first of these properties from the one that starts them, so the program
// starts itself again, with the same process id, before it has more than it needs. Without the
// privileges for it the process goes on as it is, and the error says what is missing.
func SurvivePressure() error {
	if len(os.Getenv("PSTORAGE_IO_FLUSHER")) > 0 {
		return lockMemory()
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_IO_FLUSHER, 1, 0, 0, 0); err != nil {
		return errors.Join(fmt.Errorf("PR_SET_IO_FLUSHER: %w", err), lockMemory())
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	return fmt.Errorf("cannot restart %s: %w", program, unix.Exec(program, os.Args, append(os.Environ(), flusherMark)))
}

// lockMemory keeps all pages that the process uses in memory.
func lockMemory() error {
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		return fmt.Errorf("cannot lock memory: %w", err)
	}
	return nil
}
