package drive

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"pstorage/itest/harness/effort"

	"golang.org/x/sys/unix"
)

// The signal stays pending until the process is reaped, as it does during a flush.
func TestAKilledProcessIsRecognized(t *testing.T) {
	effort.Tools(t, "sleep")
	process := exec.Command("sleep", "1000")
	if err := process.Start(); err != nil {
		t.Fatal(err)
	}
	defer process.Wait()
	killed := func() bool { return wasKilled(attribute(fmt.Sprint("/proc/", process.Process.Pid), "status")) }
	before := killed()
	if err := unix.Kill(process.Process.Pid, unix.SIGKILL); err != nil || before || !killed() {
		t.Errorf("killed before the signal: %v, and after it: %v (%v)", before, killed(), err)
	}
}

func TestAProgramThatOnlyExaminesADiskIsNotAUser(t *testing.T) {
	for program, want := range map[string]bool{"losetup": true, "blkid": true, "qemu-system-x86": false} {
		process := t.TempDir()
		must(t, os.WriteFile(filepath.Join(process, "comm"), []byte(program+"\n"), 0o600))
		if got := isBystander(process); got != want {
			t.Errorf("%s is a bystander: %v", program, got)
		}
	}
}

func TestOnlyAGlanceIsNoUseOfADisk(t *testing.T) {
	path, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	path += "/disk"
	must(t, os.WriteFile(path, nil, 0o600))
	for _, flags := range []int{glanceFlags, os.O_RDONLY, os.O_RDONLY | syscall.O_NONBLOCK, glanceFlags | os.O_RDWR} {
		fd, err := syscall.Open(path, flags|syscall.O_CLOEXEC, 0)
		must(t, err)
		if got := isGlance("/proc/self", strconv.Itoa(fd), path); got != (flags == glanceFlags) {
			t.Errorf("flags %#o: got %v", flags, got)
		}
		must(t, syscall.Close(fd))
	}
}
