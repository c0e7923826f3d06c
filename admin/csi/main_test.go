package csi

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// isolated is set in the test process that has a mount namespace of its own.
const isolated = "PSTORAGE_TEST_CSI_ISOLATED"

// TestMain runs the tests in their own mount namespace if it may create one. A namespace that
// another test creates would otherwise copy their mounts, and keep their devices in use.
func TestMain(m *testing.M) {
	if os.Getenv(isolated) != "" {
		inherited, _ := mountinfo.GetMounts(mountinfo.PrefixFilter(os.TempDir()))
		for _, other := range inherited {
			if other.Mountpoint != os.TempDir() {
				_ = unix.Unmount(other.Mountpoint, unix.MNT_DETACH) // these copies would keep other tests' devices in use
			}
		}
		os.Exit(m.Run())
	}
	again := exec.Command("/proc/self/exe", os.Args[1:]...)
	again.Env, again.Stdout, again.Stderr = append(os.Environ(), isolated+"=1"), os.Stdout, os.Stderr
	again.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if again.Start() != nil {
		os.Exit(m.Run()) // needDevices skips the tests that mount
	}
	if err := again.Wait(); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}
