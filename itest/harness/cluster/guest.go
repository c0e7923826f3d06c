package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"pstorage/itest/harness/ports"
)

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
