package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"pstorage/cli/cmdutil"
	"pstorage/target/nbd"
	"pstorage/target/nbd/attach"
)

// LocalNBD is where targetd serves NBD by default.
const LocalNBD = "127.0.0.1:10809"

// backendKernel is the first kernel that tells which volume a disk maps.
var backendKernel = Kernel{Major: 5, Minor: 14}

// KernelHost returns this machine, whose kernel maps volumes. It loads the kernel module if
// necessary.
func KernelHost() (*attach.Host, error) {
	kernel, err := attach.LoadNetlink()
	if err != nil {
		return nil, err
	}
	running, known := thisKernel()
	return &attach.Host{Kernel: kernel, Sysfs: attach.DefaultSysfs, Dev: attach.DefaultDev, Folder: attach.DefaultFolder, Links: attach.DefaultLinks,
		NoBackendName: known && running.Before(backendKernel)}, nil
}

// MapError returns an error of mapping with its exit code.
func MapError(err error) error {
	switch {
	case errors.Is(err, nbd.ErrRefused): // one server refuses: the others may not have the export
		return cmdutil.Coded(cmdutil.ExitUnreachable, err)
	case errors.Is(err, attach.ErrNotMapped), notExported(err):
		return cmdutil.Coded(cmdutil.ExitNotFound, err)
	case errors.Is(err, attach.ErrMapped), errors.Is(err, attach.ErrInUse), errors.Is(err, attach.ErrFenced), errors.Is(err, nbd.ErrDetached):
		return cmdutil.Coded(cmdutil.ExitRefused, err)
	}
	return err
}

// notExported reports whether all servers have answered that they have no such export for the
// kernel, which cannot encrypt. A server that does not answer may have it.
func notExported(err error) bool {
	return attach.AllServers(err, nbd.ErrNoExport, nbd.ErrNeedsTLS)
}

// flushNoticeDelay is how long a flush takes before unmap reports that it is waiting.
const flushNoticeDelay = time.Second

// FlushInChild flushes a disk in another process. A process that waits for a disk cannot end,
// whatever signal it gets, before the server has answered.
func FlushInChild(env *cmdutil.Env) func(context.Context, string, bool) error {
	return func(ctx context.Context, device string, readOnly bool) error {
		program, err := os.Executable()
		if err != nil {
			return err
		}
		var stderr bytes.Buffer
		child := exec.CommandContext(ctx, program, "nbd", FlushName, device, fmt.Sprintf("--read-only=%v", readOnly))
		child.Args[0] = cmdutil.ProgramName
		child.Stderr, child.Dir, child.SysProcAttr = &stderr, "/", &syscall.SysProcAttr{Setsid: true}
		notice := time.AfterFunc(flushNoticeDelay, func() {
			fmt.Fprintf(env.Err, "waiting for the server to acknowledge writes to %s; press Ctrl-C to leave it mapped, or use "+
				"\"unmap --force\" to discard them\n", device)
		})
		defer notice.Stop()
		err = child.Run()
		var ended *exec.ExitError
		switch {
		case errors.As(err, &ended) && ended.ExitCode() == cmdutil.ExitRefused:
			return fmt.Errorf("%s: %w", device, attach.ErrInUse)
		case errors.As(err, &ended) && stderr.Len() > 0:
			return errors.New(strings.TrimSpace(strings.TrimPrefix(stderr.String(), cmdutil.ProgramName+": ")))
		}
		return err
	}
}

// FlushName is the hidden command that FlushInChild runs.
const FlushName = "flush-device"
