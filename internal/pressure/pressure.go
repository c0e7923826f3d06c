// Package pressure keeps a process running while the host is short of memory.
//
// To write back the page cache of a mapped volume, the kernel waits for the front end, for the
// chunk servers and, for new chunks, for the metadata servers. If one of them runs on the same host
// and waits for that writeback in turn, the host deadlocks. There are three such waits:
//
//   - A buffered write waits in balance_dirty_pages while the host has too many dirty pages. With
//     PF_LOCAL_THROTTLE, only those of the writer's own disk count (mm/page-writeback.c).
//   - An allocation waits for writeback during reclaim, unless the thread has PF_MEMALLOC_NOIO.
//   - A page fault waits for memory, to read back code that was evicted.
//
// PR_SET_IO_FLUSHER sets both flags of a thread. New threads, io_uring workers and child processes
// inherit them (kernel/fork.c). It requires CAP_SYS_RESOURCE.
package pressure

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// protectedScore makes the OOM killer prefer any guest to the storage that all guests use.
	protectedScore = "-900"
	defaultScore   = "0"
	// lockOnFault is MLOCK_ONFAULT: pages are locked when they are first used.
	lockOnFault = 1
)

// Protect prepares this process for memory pressure. Without the necessary privileges the process
// continues as it is, and the error says what is missing. A program that is linked with cgo
// executes itself again, so Protect must come before anything that cannot be repeated.
func Protect() error {
	err := markAllThreads()
	if err == nil && score("self") == defaultScore {
		err = setScore("self", protectedScore)
	}
	return errors.Join(err, lockProgram())
}

func markAllThreads() error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if isFlusher() { // inherited, and so by all threads
		return nil
	}
	_, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_IO_FLUSHER, 1, 0)
	if errno == 0 {
		return nil
	}
	if err := setFlusher(true); err != nil {
		return fmt.Errorf("PR_SET_IO_FLUSHER requires CAP_SYS_RESOURCE: %w", err)
	}
	// With cgo, the runtime cannot reach all threads. A new program inherits the flags of this one.
	return restart()
}

// restart executes the program again, and returns only if that fails.
func restart() error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	return fmt.Errorf("cannot restart %s: %w", program, unix.Exec(program, os.Args, os.Environ()))
}

// isFlusher reports whether the calling thread has the flags.
func isFlusher() bool {
	set, err := unix.PrctlRetInt(unix.PR_GET_IO_FLUSHER, 0, 0, 0, 0)
	return err == nil && set == 1
}

func setFlusher(on bool) error {
	var value uintptr
	if on {
		value = 1
	}
	return unix.Prctl(unix.PR_SET_IO_FLUSHER, value, 0, 0, 0)
}

func score(process string) string {
	text, _ := os.ReadFile("/proc/" + process + "/oom_score_adj") // an unknown score is left alone
	return strings.TrimSpace(string(text))
}

func setScore(process, value string) error {
	return os.WriteFile("/proc/"+process+"/oom_score_adj", []byte(value), 0)
}

// lockProgram keeps the code and constants that the process uses in memory. Unlike LockAll, it does
// not pin the databases and chunk files that a server maps later.
func lockProgram() error {
	mappings, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(mappings)) {
		start, length, ok := readOnlyFile(line)
		if !ok {
			continue
		}
		if _, _, errno := unix.Syscall(unix.SYS_MLOCK2, start, length, lockOnFault); errno != 0 {
			return fmt.Errorf("locking the program in memory requires CAP_IPC_LOCK: %w", errno)
		}
	}
	return nil
}

// readOnlyFile returns the range of a line of /proc/PID/maps, if it is a private, read-only mapping
// of a file.
func readOnlyFile(line string) (start, length uintptr, ok bool) {
	var end, offset, inode uintptr
	var mode, device string
	if _, err := fmt.Sscanf(line, "%x-%x %s %x %s %d", &start, &end, &mode, &offset, &device, &inode); err != nil {
		return 0, 0, false
	}
	isReadOnly := mode == "r--p" || mode == "r-xp"
	return start, end - start, isReadOnly && inode != 0
}

// LockAll keeps all pages that the process uses in memory, including its heap.
func LockAll() error {
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		return fmt.Errorf("cannot lock memory: %w", err)
	}
	return nil
}

// StartUnprotected starts a command without the protection that it would inherit from this process.
// It is for users' programs, which could otherwise fill the memory with dirty pages.
func StartUnprotected(cmd *exec.Cmd) error {
	if err := start(cmd, false); err != nil {
		return err
	}
	if score("self") == protectedScore {
		_ = setScore(strconv.Itoa(cmd.Process.Pid), defaultScore) // the command may have ended
	}
	return nil
}

// StartFlusher starts a command with the flags of an I/O flusher, or without them if this process
// lacks the privilege.
func StartFlusher(cmd *exec.Cmd) error { return start(cmd, true) }

// start sets the flags of the calling thread while it starts a command, which inherits them.
func start(cmd *exec.Cmd, flusher bool) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if isFlusher() != flusher && setFlusher(flusher) == nil {
		defer func() { _ = setFlusher(!flusher) }() // it has just worked
	}
	return cmd.Start()
}
