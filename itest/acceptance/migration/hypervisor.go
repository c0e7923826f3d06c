package migration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/eventually"
)

// hypervisor runs a guest on two hosts, which it names by their indexes.
type hypervisor interface {
	// start boots the guest.
	start(ctx context.Context, host int) error
	// migrate moves the guest while it runs.
	migrate(ctx context.Context, from, to int) error
	// input returns the socket of the guest's third serial line.
	input(host int) string
	// cut kills the guest.
	cut(host int)
	// awaitEnd waits until the guest has switched itself off.
	awaitEnd(ctx context.Context, host int) error
	// close ends whatever is left.
	close() error
}

// stopGuest asks the guest's script to end, and waits until the guest has switched itself off.
func stopGuest(ctx context.Context, h hypervisor, host int) error {
	line, err := net.Dial("unix", h.input(host))
	if err != nil {
		return err
	}
	defer line.Close()
	if _, err := fmt.Fprintln(line, "stop"); err != nil {
		return err
	}
	return h.awaitEnd(ctx, host)
}

const kernelArguments = "root=/dev/vda rw init=/sbin/guest-init console=ttyS0 quiet panic=-1 mitigations=off"

// guestFiles are the files of a guest that all of its hosts can reach.
type guestFiles struct {
	dir                   string
	kernel, initrd, image string
}

// newGuestFiles builds the guest's image if there is none yet.
func newGuestFiles(ctx context.Context, dir string) (*guestFiles, error) {
	out, err := exec.CommandContext(ctx, trial.GuestScript, "files").Output()
	files := strings.Split(strings.TrimSpace(string(out)), "\n")
	if err != nil || len(files) != 3 {
		return nil, fmt.Errorf("guest's image: %v: %s", err, out)
	}
	return &guestFiles{dir, files[0], files[1], files[2]}, nil
}

// The guest's files in its directory.
func (g *guestFiles) job() string     { return filepath.Join(g.dir, "job.tar") }
func (g *guestFiles) console() string { return filepath.Join(g.dir, "console") }
func (g *guestFiles) output() string  { return filepath.Join(g.dir, "output") }

// said returns the rest of each whole line that the guest has begun with a prefix.
func (g *guestFiles) said(prefix string) (lines []string) {
	text, _ := os.ReadFile(g.output()) // there is none before the first boot
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, prefix); ok && strings.HasSuffix(rest, "\n") {
			lines = append(lines, rest)
		}
	}
	return lines
}

// endLine removes the last line of the guest's output if that was cut short.
func (g *guestFiles) endLine() error {
	text, err := os.ReadFile(g.output())
	if err != nil {
		return err
	}
	return os.Truncate(g.output(), int64(strings.LastIndexByte(string(text), '\n')+1))
}

// poll waits until something is done, or has failed: for as long as a guest may take to boot.
func poll(ctx context.Context, look func() (done bool, err error)) error {
	return eventually.Within(ctx, 5*time.Minute, 100*time.Millisecond, func(context.Context) error {
		if done, err := look(); done || err != nil {
			return eventually.Abort(err)
		}
		return errors.New("still waiting")
	})
}
