package parts

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pstorage/ha/address"
	"pstorage/ha/agent"
	"pstorage/itest/harness/hosts"
	"pstorage/meta/hapb"
)

var errBroken = errors.New("broken")

// host records commands, and lets some fail.
type host struct {
	Host
	said []string
	fail map[string]bool
	says map[string]string // what commands print
}

func newHost() *host {
	h := &host{fail: map[string]bool{}}
	call := func(line string) error {
		h.said = append(h.said, line)
		if h.fail[line] {
			return errBroken
		}
		return nil
	}
	h.run = func(_ context.Context, env []string, command ...string) (string, error) {
		line := strings.Join(append(env, command...), " ")
		return h.says[line], call(line)
	}
	h.Disk = func(_ agent.Context, volume string) Disk { return &fakeDisk{volume: volume, call: call} }
	return h
}

// fakeDisk records its calls as commands.
type fakeDisk struct {
	volume    string
	call      func(line string) error
	connected bool
}

func (d *fakeDisk) Suspend()        { d.connected = false }
func (d *fakeDisk) Connected() bool { return d.connected }

func (d *fakeDisk) Map(context.Context) (string, error) {
	d.connected = true
	return "/dev/nbd0", d.call("map " + d.volume)
}

func (d *fakeDisk) Unmap(_ context.Context, force bool) error {
	return d.call(fmt.Sprintf("unmap %s %v", d.volume, force))
}

// here asks what is mounted at /srv.
const here = "findmnt --noheadings --nofsroot --output SOURCE --mountpoint /srv"

// expect compares the commands since the last call.
func (h *host) expect(t *testing.T, want ...string) {
	t.Helper()
	if got := strings.Join(h.said, "\n"); got != strings.Join(want, "\n") {
		t.Errorf("commands:\n%s\nwant:\n%s", got, strings.Join(want, "\n"))
	}
	h.said = nil
}

func (h *host) make(t *testing.T, p *hapb.Part) agent.Part {
	t.Helper()
	part, err := h.Make(agent.Context{Resource: "nfs", From: "node1", Addresses: []string{"192.0.2.1", "192.0.2.2"}}, p)
	if err != nil {
		t.Fatal(err)
	}
	return part
}

func TestAMountedVolumeIsADiskOfTheHost(t *testing.T) {
	h := newHost()
	m := h.make(t, &hapb.Part{Part: &hapb.Part_Mount{Mount: &hapb.Mount{Volume: "data", At: "/srv", Type: "ext4", Options: "noatime"}}})
	if err := m.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.expect(t, "map data", here, "mount -t ext4 -o noatime /dev/nbd0 /srv")
	h.says = map[string]string{here: "/dev/nbd0"}
	if err := m.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.expect(t, "map data", here)
	h.fail["umount /srv"] = true
	if err := m.Stop(t.Context(), false); !errors.Is(err, errBroken) {
		t.Errorf("in use: %v", err)
	}
	h.expect(t, here, "umount /srv")
	if err := m.Stop(t.Context(), true); err != nil {
		t.Error(err)
	}
	h.expect(t, here, "umount /srv", here, "umount --lazy --force /srv", "unmap data true")
	for _, wrong := range []*hapb.Mount{{At: "/srv"}, {Volume: "data"}, {Volume: "data", At: "srv"}} {
		if _, err := h.Make(agent.Context{}, &hapb.Part{Part: &hapb.Part_Mount{Mount: wrong}}); err == nil {
			t.Errorf("%v is accepted", wrong)
		}
	}
}

func TestAnotherFileSystemAtTheFolderIsNeitherUsedNorUnmounted(t *testing.T) {
	for _, source := range []string{"/dev/sdb1", "/dev/nbd01"} {
		h := newHost()
		h.says = map[string]string{here: source}
		m := h.make(t, &hapb.Part{Part: &hapb.Part_Mount{Mount: &hapb.Mount{Volume: "data", At: "/srv"}}})
		if err := m.Start(t.Context()); err == nil || !strings.Contains(err.Error(), source) {
			t.Errorf("start: %v", err)
		}
		if err := m.Stop(t.Context(), true); err != nil {
			t.Error(err)
		}
		h.expect(t, "map data", here, here, "unmap data true")
	}
}

func TestOnlyASuspendedMountLosesWhatItHasNotWritten(t *testing.T) {
	h := newHost()
	h.says = map[string]string{here: "/dev/nbd0p1"}
	m := h.make(t, &hapb.Part{Part: &hapb.Part_Mount{Mount: &hapb.Mount{Volume: "data", At: "/srv"}}}).(*mount)
	if err := errors.Join(m.Start(t.Context()), m.Abort(t.Context())); err != nil {
		t.Error(err)
	}
	h.expect(t, "map data", here)
	m.Suspend()
	if err := m.Abort(t.Context()); err != nil {
		t.Error(err)
	}
	h.expect(t, "unmap data true")
}

func TestTheFileSystemOfAPloopDiskIsInItsPartition(t *testing.T) {
	h := newHost()
	m := h.make(t, &hapb.Part{Part: &hapb.Part_Mount{Mount: &hapb.Mount{Volume: "web/DiskDescriptor.xml", At: "/srv", Type: "ploop"}}})
	const look = "sh -c " + firstPartition + " sh /dev/nbd0"
	h.says = map[string]string{look: "/dev/nbd0p1"}
	if err := m.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.expect(t, "map web/DiskDescriptor.xml", here, look, "mount -t auto /dev/nbd0p1 /srv")
	h.fail[look] = true // there is none
	if err := m.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.expect(t, "map web/DiskDescriptor.xml", here, look, "mount -t auto /dev/nbd0 /srv")
}

func TestUnitsThatDoNotEndAreKilledByForce(t *testing.T) {
	h := newHost()
	u := h.make(t, &hapb.Part{Part: &hapb.Part_Unit{Unit: "nfs-server"}})
	if err := errors.Join(u.Start(t.Context()), u.(agent.Checker).Check(t.Context())); err != nil {
		t.Error(err)
	}
	h.expect(t, "systemctl start nfs-server", "systemctl is-active --quiet nfs-server")
	h.fail["systemctl stop nfs-server"] = true
	if err := u.Stop(t.Context(), false); !errors.Is(err, errBroken) {
		t.Error(err)
	}
	if err := u.Stop(t.Context(), true); !errors.Is(err, errBroken) {
		t.Error(err)
	}
	h.expect(t, "systemctl stop nfs-server", "systemctl stop nfs-server", "systemctl kill --signal=KILL nfs-server", "systemctl stop nfs-server")
}

// TestAProgramIsToldWhatHappens runs a real one.
func TestAProgramIsToldWhatHappens(t *testing.T) {
	folder := t.TempDir()
	path, out := filepath.Join(folder, "notify"), filepath.Join(folder, "out")
	program := "#!/bin/sh\necho \"$1 $EVENT $RESOURCE $IP_ADDRESS $SRC_NODE_ID\" >>" + out + "\n[ $1 != check ] || { echo it is ill >&2; exit 3; }\n"
	if err := os.WriteFile(path, []byte(program), 0o755); err != nil {
		t.Fatal(err)
	}
	h := newHost()
	h.run = nil
	s := h.make(t, &hapb.Part{Part: &hapb.Part_Script{Script: path}})
	if err := errors.Join(s.Start(t.Context()), s.Stop(t.Context(), false)); err != nil {
		t.Error(err)
	}
	if err := s.(agent.Checker).Check(t.Context()); err == nil || !strings.HasSuffix(err.Error(), "exit status 3: it is ill") {
		t.Errorf("check: %v", err)
	}
	said, err := os.ReadFile(out)
	const rest = " nfs 192.0.2.1 192.0.2.2 node1\n"
	if want := "start start" + rest + "stop stop" + rest + "check check" + rest; err != nil || string(said) != want {
		t.Errorf("told %q (%v), want %q", said, err, want)
	}
}

// realScript returns a part that runs a shell script, and a FIFO that the script knows as $fifo.
func realScript(t *testing.T, body string) (part agent.Part, fifo string) {
	path := filepath.Join(t.TempDir(), "service")
	fifo = path + ".fifo"
	program := "#!/bin/sh\nfifo=" + fifo + "\n" + body + "\n"
	if err := errors.Join(os.WriteFile(path, []byte(program), 0o755), syscall.Mkfifo(fifo, 0o600)); err != nil {
		t.Fatal(err)
	}
	h := newHost()
	h.run = nil
	return h.make(t, &hapb.Part{Part: &hapb.Part_Script{Script: path}}), fifo
}

func TestAnInterruptedScriptLeavesNoChildren(t *testing.T) {
	s, fifo := realScript(t, "(exec >$fifo; command -p sleep 30; echo started); exit")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() { _ = s.Start(ctx) }()
	child, err := os.Open(fifo) // it waits for the child
	if err != nil {
		t.Fatal(err)
	}
	defer child.Close()
	cancel()
	if said, err := io.ReadAll(child); err != nil || len(said) > 0 {
		t.Errorf("the child has continued: %q, %v", said, err)
	}
}

func TestAScriptCanLeaveADaemonThatHasItsOutput(t *testing.T) {
	s, fifo := realScript(t, "read line <$fifo &")
	if err := errors.Join(s.Start(t.Context()), os.WriteFile(fifo, nil, 0)); err != nil {
		t.Error(err)
	}
}

func TestAnAddressStaysUntilNoResourceNeedsIt(t *testing.T) {
	net := hosts.ForTest(t, 1)
	h := newHost()
	h.Logger, h.Left = slog.New(slog.DiscardHandler), func() time.Duration { return time.Hour }
	if err := net.Host(0).Do(func() (err error) { h.Network, err = address.Open(h.Logger); return err }); err != nil {
		t.Fatal(err)
	}
	defer h.Network.Close()
	held := func() bool {
		p, err := address.ParsePlace("10.77.0.100")
		if err != nil {
			t.Fatal(err)
		}
		links, err := h.Network.Links()
		if err != nil {
			t.Fatal(err)
		}
		on, err := p.On(links)
		if err != nil {
			t.Fatal(err)
		}
		again, err := h.Network.Hold(p, on, h.Left)
		if err == nil {
			err = again.Release()
		}
		return errors.Is(err, address.ErrHeld)
	}
	at := func(text string) agent.Part { return h.make(t, &hapb.Part{Part: &hapb.Part_Address{Address: text}}) }
	first, second, own := at("10.77.0.100"), at("10.77.0.100"), at("10.77.0.1")
	for i, step := range []func() error{
		func() error { return first.Start(t.Context()) },
		func() error { return errors.Join(second.Start(t.Context()), second.Start(t.Context())) },
		func() error { return errors.Join(first.Stop(t.Context(), false), first.Stop(t.Context(), true)) },
		func() error { return second.Stop(t.Context(), false) },
		func() error { return errors.Join(own.Start(t.Context()), own.Stop(t.Context(), false)) },
	} {
		if err := step(); err != nil {
			t.Errorf("step %d: %v", i, err)
		}
		if want := i < 3; held() != want {
			t.Errorf("after step %d the address is held: %v, want %v", i, !want, want)
		}
	}
}

func TestAnAddressWaitsForItsNetworkWhileAnotherIsServed(t *testing.T) {
	net := hosts.ForTest(t, 1)
	second, err := net.Switch("second")
	if err == nil {
		err = errors.Join(second.Plug(net.Host(0), "front", "10.78.0.1/24"), second.Unplug(net.Host(0)))
	}
	h := newHost()
	h.Logger, h.Left = slog.New(slog.DiscardHandler), func() time.Duration { return time.Hour }
	if err := errors.Join(err, net.Host(0).Do(func() (err error) { h.Network, err = address.Open(h.Logger); return err })); err != nil {
		t.Fatal(err)
	}
	defer h.Network.Close()
	awaitLink := func(up bool) { // the kernel reports a change of the carrier a moment later
		for left := 500; left > 0 && slices.ContainsFunc(h.Links(nil).Links, func(l *hapb.Link) bool { return l.Name == "front" && l.Up != up }); left-- {
			time.Sleep(10 * time.Millisecond)
		}
	}
	among := func(addresses ...string) *addressPart {
		p, err := h.newAddress(agent.Context{Addresses: addresses}, addresses[0])
		if err != nil {
			t.Fatal(err)
		}
		return p.(*addressPart)
	}
	awaitLink(false)
	if err := among("10.78.0.100", "10.79.0.100").Start(t.Context()); !errors.Is(err, address.ErrNoLink) {
		t.Errorf("without any network: %v", err)
	}
	p := among("10.78.0.100", "10.77.0.100")
	if err := p.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := p.Check(t.Context()); !errors.As(err, new(agent.Impaired)) || p.shared.held != nil {
		t.Errorf("without its network: %v", err)
	}
	if err := second.Replug(net.Host(0)); err != nil {
		t.Fatal(err)
	}
	awaitLink(true)
	if err := p.Check(t.Context()); err != nil || p.shared.held == nil {
		t.Errorf("after its network has returned: %v", err)
	}
	if err := p.Stop(t.Context(), false); err != nil || p.shared.held != nil {
		t.Errorf("after a stop: %v", err)
	}
}
