package migration

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
)

// guestMemory is no multiple of 256 KiB. With one that is, QEMU 7.2 tracks the pages of an emulated
// guest in another way, and a guest's kernel has crashed on its own memory after a migration.
const guestMemory = "262152K"

// plainQEMU is the hypervisor that starts QEMU itself.
type plainQEMU struct {
	g       *guestFiles
	drive   string // options of the root disk
	command func(ctx context.Context, host int, line ...string) *exec.Cmd
	arrived func(context.Context) error // waits until a migrated guest has written
	hosts   [2]*qemuProcess             // nil: none runs there

	machine  func(host int) []string // arguments for the accelerator and all disks; nil: drive is used
	expected func(line string) bool  // QEMU may print the line; nil: none
}

// qemuProcess is a QEMU with a connection to its monitor (QMP).
type qemuProcess struct {
	command *exec.Cmd
	ended   chan struct{}
	said    bytes.Buffer // may be read when it has ended
	monitor net.Conn
	answers *json.Decoder
}

func (q *plainQEMU) socket(host int, name string) string {
	return filepath.Join(q.g.dir, fmt.Sprint(name, host+1))
}

// line returns the command line of the guest on a host.
func (q *plainQEMU) line(host int) []string {
	g := q.g
	machine := []string{"-machine", "accel=tcg", "-drive", q.drive, "-drive", "if=virtio,format=raw,readonly=on,file=" + g.job()}
	if q.machine != nil {
		machine = q.machine(host)
	}
	return append([]string{"qemu-system-x86_64", "-cpu", "qemu64", "-m", guestMemory,
		"-nodefaults", "-no-user-config", "-display", "none", "-no-reboot",
		"-kernel", g.kernel, "-initrd", g.initrd, "-append", kernelArguments,
		"-chardev", "file,id=console,append=on,path=" + g.console(), "-serial", "chardev:console",
		"-chardev", "file,id=output,append=on,path=" + g.output(), "-serial", "chardev:output",
		"-serial", "unix:" + q.input(host) + ",server=on,wait=off",
		"-device", "virtio-rng-pci", "-qmp", "unix:" + q.socket(host, "monitor") + ",server=on,wait=off"}, machine...)
}

// launch starts a QEMU, and waits until that has opened its disks.
func (q *plainQEMU) launch(ctx context.Context, host int, more ...string) error {
	p := &qemuProcess{command: q.command(ctx, host, append(q.line(host), more...)...), ended: make(chan struct{})}
	p.command.Stderr = &p.said
	if err := p.command.Start(); err != nil {
		return err
	}
	go func() {
		defer close(p.ended)
		_ = p.command.Wait() // it says why it has failed
	}()
	q.hosts[host] = p
	if err := p.connect(ctx, q.socket(host, "monitor")); err != nil {
		return errors.Join(err, q.end(host))
	}
	return nil
}

func (q *plainQEMU) start(ctx context.Context, host int) error { return q.launch(ctx, host) }

func (q *plainQEMU) input(host int) string { return q.socket(host, "input") }

// migrate ends the source only after the guest has written on the destination: a guest must not
// depend on how soon its old QEMU goes.
func (q *plainQEMU) migrate(ctx context.Context, from, to int) error {
	way := "unix:" + q.socket(to, "incoming")
	if err := q.launch(ctx, to, "-incoming", way); err != nil {
		return err
	}
	source := q.hosts[from]
	if _, err := source.execute("migrate", map[string]any{"uri": way}); err != nil {
		return err
	}
	err := poll(ctx, func() (bool, error) {
		status, err := source.execute("query-migrate", nil)
		if status == "failed" {
			err = errors.New("the migration has failed")
		}
		return status == "completed", err
	})
	if err == nil {
		err = q.arrived(ctx)
	}
	return errors.Join(err, q.end(from))
}

func (q *plainQEMU) cut(host int) {
	_ = q.end(host) // it may have seen its disk fail
}

func (q *plainQEMU) awaitEnd(ctx context.Context, host int) error {
	select {
	case <-q.hosts[host].ended:
		return q.end(host)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// end kills the QEMU of a host, if there is one. Any unexpected output of it is an error.
func (q *plainQEMU) end(host int) error {
	p := q.hosts[host]
	if p == nil {
		return nil
	}
	q.hosts[host] = nil
	_ = p.command.Process.Kill()
	if <-p.ended; p.monitor != nil {
		_ = p.monitor.Close()
	}
	for line := range strings.Lines(p.said.String()) {
		if q.expected == nil || !q.expected(line) {
			return fmt.Errorf("host%d: %s", host+1, &p.said)
		}
	}
	return nil
}

func (q *plainQEMU) close() error { return errors.Join(q.end(0), q.end(1)) }

// connect greets the monitor, which answers when QEMU has started.
func (p *qemuProcess) connect(ctx context.Context, socket string) error {
	err := poll(ctx, func() (bool, error) {
		select {
		case <-p.ended:
			return false, errors.New("QEMU has ended")
		default:
			p.monitor, _ = net.Dial("unix", socket) // it may not listen yet
			return p.monitor != nil, nil
		}
	})
	if err != nil {
		return err
	}
	p.answers = json.NewDecoder(p.monitor)
	_, err = p.execute("qmp_capabilities", nil)
	return err
}

// execute runs a command of the monitor, and returns the status in its answer, if that has one.
func (p *qemuProcess) execute(command string, arguments map[string]any) (status string, err error) {
	request := struct {
		Execute   string         `json:"execute"`
		Arguments map[string]any `json:"arguments,omitempty"`
	}{command, arguments}
	for err = json.NewEncoder(p.monitor).Encode(request); err == nil; {
		var answer struct { // an event has neither
			Return *struct{ Status string }
			Error  *struct{ Desc string }
		}
		if err = p.answers.Decode(&answer); answer.Return != nil {
			return answer.Return.Status, err
		} else if answer.Error != nil {
			err = errors.New(answer.Error.Desc)
		}
	}
	return "", fmt.Errorf("%s: %w", command, err)
}
