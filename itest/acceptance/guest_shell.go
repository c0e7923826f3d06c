package main

import (
	"context"
	"errors"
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

// guestImage creates the guest's image before the first boot, if there is none. Otherwise creating
// it would count as boot time, and two guests would both do it.
func guestImage(ctx context.Context) error {
	if out, err := exec.CommandContext(ctx, guestScript, "image").CombinedOutput(); err != nil {
		return fmt.Errorf("guest's image: %w: %s", err, out)
	}
	return nil
}

// bootShell boots a guest that runs one command at a time, in a folder with its name.
func (j *runner) bootShell(ctx context.Context, enter []string, name, script string, options ...string) (*cluster.Shell, error) {
	return cluster.BootShell(ctx, enter, guestFolder, filepath.Join(j.dir, name), script, options...)
}

// guestTimeout bounds a trial with such a guest.
const guestTimeout = 15 * time.Minute

// withGuestNetwork runs a trial in which a guest and the host that serves its disk are on a switch
// of their own.
func withGuestNetwork(ctx context.Context, do func(context.Context, *hosts.Net) (string, error)) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, guestTimeout)
	defer cancel()
	if err := guestImage(ctx); err != nil {
		return "", err
	}
	net, err := hosts.New(1)
	if err != nil {
		return "", err
	}
	defer net.Close()
	return do(ctx, net)
}

// bootOnSwitch boots a guest with a network card on the switch.
func (j *runner) bootOnSwitch(ctx context.Context, net *hosts.Net, script string, options ...string) (*cluster.Shell, error) {
	enter, err := net.Tap("tap0")
	if err != nil {
		return nil, err
	}
	return j.bootShell(ctx, enter, "guest", script, append([]string{"-t", guestCard}, options...)...)
}

// stopProcess stops a process, and adds its error to err.
func stopProcess(p *cluster.Process, err error) error {
	_, stopErr := p.Stop()
	return errors.Join(err, stopErr)
}

// writeRecommended writes the first example below a heading of the documentation to a file.
func writeRecommended(heading, path string) error { return writeExample(iscsiDocs, heading, path) }

// writeExample is writeRecommended for any page.
func writeExample(page, heading, path string) error {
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
