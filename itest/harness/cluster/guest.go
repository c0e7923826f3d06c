package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"pstorage/itest/harness/ports"
)

// Guest is a virtual machine with a disk of its own (itest/acceptance/guest/vm). Killing its
// process cuts its power: data that its kernel had not written to the disk are lost.
type Guest struct {
	*Process
	Disk string // the disk's file

	dir  string
	line []string
}

// NewGuest creates a guest with a disk in a folder. script runs in the guest, and prints "ready"
// when it is. options are those of the guest script.
func NewGuest(scripts, dir, script string, diskBytes int64, options ...string) (*Guest, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	g := &Guest{Disk: filepath.Join(dir, "disk"), dir: dir}
	file, err := os.Create(g.Disk)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	g.line = append([]string{filepath.Join(scripts, "vm"), "boot", "-w", dir, "-d", g.Disk}, options...)
	g.line = append(g.line, filepath.Join(scripts, script))
	return g, file.Truncate(diskBytes)
}

// Boot starts the guest, and waits until it is ready. enter is the beginning of the command line.
func (g *Guest) Boot(ctx context.Context, enter ...string) (err error) {
	if g.Process, err = prepare("guest", filepath.Join(g.dir, "log"), nil, append(enter, g.line...)...); err != nil {
		return err
	}
	return g.Process.boot(ctx, g.dir)
}

// boot starts a guest that keeps its files in a folder, and waits until it is ready. An error has
// the output of the guest's console.
func (p *Process) boot(ctx context.Context, dir string) error {
	p.startTimeout = bootTimeout
	if err := p.begin(ctx); err != nil {
		console, _ := os.ReadFile(filepath.Join(dir, "console"))
		return fmt.Errorf("%w\n%s", err, console)
	}
	return nil
}

// Forward returns the options that forward a free port of this machine to one in the guest, and the
// address here.
func Forward(guestPort int) (options []string, address string, err error) {
	port, err := ports.Free()
	return []string{"-p", fmt.Sprintf("%d:%d", port, guestPort)}, "127.0.0.1:" + strconv.Itoa(port), err
}
