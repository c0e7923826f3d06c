package cli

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

	"github.com/spf13/cobra"

	"pstorage/target/nbd/attach"
)

// flushNoticeTime is after what time unmap tells the user that it is waiting for the flush.
const flushNoticeTime = time.Second

func (a *app) unmapCommand() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use: "unmap VOLUME|DEVICE", Short: "Take a mapped volume's disk away",
		Long: `Flush a mapped volume's disk and take it away. This is refused while it is mounted, or a program has it open exclusively, and waits for a server that is away; ctrl-C leaves
the disk as it is. With --force nothing is flushed, and whoever uses the disk gets I/O errors.`,
		Example: "  pstorage-nbd unmap demo\n  pstorage-nbd unmap /dev/nbd0",
		Args:    exactly("VOLUME or DEVICE"), ValidArgsFunction: completeMapped,
		RunE: func(cmd *cobra.Command, args []string) error {
			h, err := kernelHost()
			if err != nil {
				return err
			}
			h.Flush = a.flushInChild
			s, err := h.Unmap(cmd.Context(), args[0], force)
			if err != nil {
				return mapError(err)
			}
			a.say("%s is not mapped to %s any more.", s.Volume, s.Device)
			return nil
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "although it is in use, and without flushing it")
	return cmd
}

// flushInChild flushes a disk in another process. A process that waits for a disk cannot end,
// whatever signal it gets, before the server has answered.
func (a *app) flushInChild(ctx context.Context, device string, readOnly bool) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	var said bytes.Buffer
	child := exec.CommandContext(ctx, program, "nbd", flushName, device, fmt.Sprintf("--read-only=%v", readOnly))
	child.Args[0] = programName
	child.Stderr, child.Dir, child.SysProcAttr = &said, "/", &syscall.SysProcAttr{Setsid: true}
	told := time.AfterFunc(flushNoticeTime, func() {
		fmt.Fprintf(a.err, "waiting for the server to take what was written to %s; ctrl-C leaves the disk mapped, unmap --force gives up what is not there yet\n", device)
	})
	defer told.Stop()
	err = child.Run()
	var ended *exec.ExitError
	switch {
	case errors.As(err, &ended) && ended.ExitCode() == exitRefused:
		return fmt.Errorf("%s: %w", device, attach.ErrInUse)
	case errors.As(err, &ended) && said.Len() > 0:
		return errors.New(strings.TrimSpace(strings.TrimPrefix(said.String(), programName+": ")))
	}
	return err
}

const flushName = "flush-device"

// flushMappedCommand is the command that flushInChild starts.
func (a *app) flushMappedCommand() *cobra.Command {
	var readOnly bool
	cmd := &cobra.Command{
		Use: flushName + " DEVICE", Short: "Flush a disk that nobody uses", Hidden: true,
		Args: exactly("DEVICE"),
		RunE: func(_ *cobra.Command, args []string) error { return mapError(attach.FlushUnused(args[0], readOnly)) },
	}
	cmd.Flags().BoolVar(&readOnly, "read-only", false, "there is nothing to flush")
	return cmd
}
