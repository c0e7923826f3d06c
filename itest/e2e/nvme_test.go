//go:build e2e

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"pstorage/internal/nqn"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/nvme"
)

// spanningSubsystem has a portal on each node of a lab, and a controller at each portal.
type spanningSubsystem struct {
	spanningTarget
	controllers [3]*nvme.Controller
}

// on repeats a step on a path until it succeeds. It reconnects if the controller has ended.
func (x *spanningSubsystem) on(path int, step func(*nvme.Controller) error) {
	x.t.Helper()
	eventually.Succeeds(x.t, time.Minute, func() (err error) {
		if x.controllers[path] == nil {
			dial := func() (net.Conn, error) { return x.lab.DialAt(nodeAddress(path) + ":4420") }
			x.controllers[path], err = nvme.Connect(nvme.Options{Host: "nqn.2027-01.com.example:a", Subsystem: nqn.Full("span"), Digests: true, Dial: dial})
			if err != nil {
				return err
			}
			x.t.Cleanup(x.controllers[path].Close)
		}
		c := x.controllers[path]
		if err = step(c); err != nil && c.Admin.Do(nvme.KeepAlive()) != nil {
			x.controllers[path] = nil
		}
		return err
	})
}

func (x *spanningSubsystem) expect(path int, command *nvme.Command, want error) {
	x.t.Helper()
	x.on(path, func(c *nvme.Controller) error {
		if err := c.IO.Do(command); !errors.Is(err, want) {
			return fmt.Errorf("path %d: got %v, want %v", path, err, want)
		}
		return nil
	})
}

func TestASubsystemFailsOverToAnotherHostsPaths(t *testing.T) {
	t.Parallel()
	x := &spanningSubsystem{spanningTarget: spanningTarget{t: t, lab: newFailoverLab(t)}}
	x.run(0, append([]string{"nvme", "create", "-n", "span"}, x.portals(0, 1)...)...)
	x.run(0, "nvme", "ns-add", "-t", "span", "-l", "1", "-s", "1M")
	x.run(2, "nvme", "start", "-t", "span")
	x.run(0, append([]string{"nvme", "set", "-t", "span"}, x.portals(0, 1, 2)...)...)
	const key = 7
	x.expect(0, nvme.Register(1, key), nil)
	x.expect(0, nvme.Acquire(1, key, 0), nil)
	x.expect(1, nvme.Write(1, 0, tenantData(9)), nvme.Inaccessible)
	x.expect(0, nvme.Write(1, 0, tenantData(1)), nil)

	x.run(0, "nvme", "ns-grow", "-t", "span", "-l", "1", "-s", "2M")
	x.expect(0, nvme.Write(1, 4000, tenantData(1)), nil)
	x.on(2, func(c *nvme.Controller) error {
		identity := nvme.Identify(0, 1)
		if err := c.Admin.Do(identity); err != nil || !bytes.HasPrefix(identity.In, []byte{0, 4096 >> 8, 0}) {
			return fmt.Errorf("a standby path reports the size % x: %v", identity.In[:8], err)
		}
		return nil
	})

	x.run(1, "nvme", "move", "-t", "span")
	x.expect(0, nvme.Write(1, 0, tenantData(9)), nvme.Inaccessible)
	x.expect(1, nvme.Write(1, 0, tenantData(2)), nil)

	x.run(0, "shaman", "drain")
	must(t, x.lab.Nodes[1].PowerOff())
	read, report := nvme.Read(1, 0, 512), nvme.New(0x0e, 1, 31, 1).Expecting(128)
	if x.expect(2, read, nil); !bytes.Equal(read.In, tenantData(2)) {
		t.Errorf("after the failover, the namespace has % x", read.In[:2])
	}
	if x.expect(2, report, nil); report.In[4] != 1 || report.In[72] != key {
		t.Errorf("after the failover, the reservation is % x", report.In)
	}
	if out := x.run(0, "nvme", "list"); !strings.Contains(out, ":span") || strings.Contains(x.run(0, "iscsi", "list"), ":span") {
		t.Errorf("only nvme should list the subsystem: %s", out)
	}
}
