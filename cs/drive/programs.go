package drive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
)

// packages names the package of each program that is needed, in Debian and then in Red Hat's
// distributions if that differs.
var packages = map[string]string{
	"wipefs": "util-linux", "blkid": "util-linux", "partx": "util-linux", "sfdisk": "fdisk or util-linux",
	"mkfs.ext4": "e2fsprogs", "mkfs.xfs": "xfsprogs", "resize2fs": "e2fsprogs", "xfs_growfs": "xfsprogs",
}

// CheckPrograms fails if a program is missing that is needed to prepare a disk with a type of file
// system, or if there is no such type.
func CheckPrograms(filesystem string) error {
	if err := CheckFilesystem(filesystem); err != nil {
		return err
	}
	return lookFor("wipefs", "blkid", "partx", "sfdisk", "mkfs."+filesystem)
}

func lookFor(programs ...string) error {
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%s was not found in PATH; install the package %s", program, packages[program])
		}
	}
	return nil
}

// run runs a program with some input, and returns its output.
func run(ctx context.Context, input, program string, args ...string) (string, error) {
	var complaints bytes.Buffer
	command := exec.CommandContext(ctx, program, args...)
	command.Stdin, command.Stderr = strings.NewReader(input), &complaints
	// The claim has the disk's lock, so the program must not wait for that, nor outlive the claim.
	command.Env = append(os.Environ(), "LC_ALL=C", "LOCK_BLOCK_DEVICE=0")
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	runtime.LockOSThread() // the signal comes when the thread ends that has started the program
	defer runtime.UnlockOSThread()
	out, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", program, err, strings.TrimSpace(complaints.String()))
	}
	return string(out), nil
}

// endedWith reports whether an error of run stands for an exit code.
func endedWith(err error, code int) bool {
	var ended *exec.ExitError
	return errors.As(err, &ended) && ended.ExitCode() == code
}
