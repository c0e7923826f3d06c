package trial

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/hosts"
)

// iscsiDocs is the page with the recommended settings, which the trials use.
const iscsiDocs = "docs/how-to/iscsi.md"

// GuestImage creates the guest's image before the first boot, if there is none. Otherwise creating
// it would count as boot time, and two guests would both do it.
func GuestImage(ctx context.Context) error {
	if out, err := exec.CommandContext(ctx, GuestScript, "image").CombinedOutput(); err != nil {
		return fmt.Errorf("guest's image: %w: %s", err, out)
	}
	return nil
}

// BootShell boots a guest that runs one command at a time, in a directory with its name.
func (e *Env) BootShell(ctx context.Context, enter []string, name, script string, options ...string) (*cluster.Shell, error) {
	return cluster.BootShell(ctx, enter, GuestDir, filepath.Join(e.Dir, name), script, options...)
}

// GuestTimeout bounds a trial with such a guest.
const GuestTimeout = 15 * time.Minute

// WithGuestNetwork runs a trial in which a guest and the host that serves its disk are on a switch
// of their own.
func WithGuestNetwork(ctx context.Context, do func(context.Context, *hosts.Net) (string, error)) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, GuestTimeout)
	defer cancel()
	if err := GuestImage(ctx); err != nil {
		return "", err
	}
	net, err := hosts.New(1)
	if err != nil {
		return "", err
	}
	defer net.Close()
	return do(ctx, net)
}

// BootOnSwitch boots a guest with a network card on the switch.
func (e *Env) BootOnSwitch(ctx context.Context, net *hosts.Net, script string, options ...string) (*cluster.Shell, error) {
	enter, err := net.Tap("tap0")
	if err != nil {
		return nil, err
	}
	return e.BootShell(ctx, enter, "guest", script, append([]string{"-t", GuestCard}, options...)...)
}

// WriteRecommended writes the first example below a heading of the documentation to a file.
func WriteRecommended(heading, path string) error { return WriteExample(iscsiDocs, heading, path) }

// WriteExample is WriteRecommended for any page.
func WriteExample(page, heading, path string) error {
	text, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	_, below, _ := strings.Cut(string(text), "\n"+heading+"\n")
	var example strings.Builder
	for line := range strings.Lines(below) {
		isExample := strings.HasPrefix(line, "    ")
		if isExample {
			example.WriteString(line)
		} else if example.Len() > 0 {
			break
		}
	}
	if example.Len() == 0 {
		return fmt.Errorf("%s has no example below %q", page, heading)
	}
	return os.WriteFile(path, []byte(example.String()), 0o644)
}

// GuestScript boots a guest with a kernel of its own (itest/acceptance/guest/vm).
const GuestScript = "itest/acceptance/guest/vm"

// GuestDebian is the environment variable that selects the guest's release of Debian, and so its
// kernel.
const GuestDebian = "GUEST_DEBIAN"

// GuestDir has the guest's scripts.
const GuestDir = "itest/acceptance/guest"

// DoAll runs commands in a guest, until one fails.
func DoAll(ctx context.Context, guest *cluster.Shell, commands ...string) error {
	for _, command := range commands {
		if _, err := guest.Do(ctx, command); err != nil {
			return err
		}
	}
	return nil
}

// GuestCard is the network card of a guest on the switch, and its address.
const GuestCard = "tap0,10.77.0.201/24"
