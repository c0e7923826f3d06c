//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/failover"
	initiator "pstorage/itest/harness/iscsi"
)

const spanningIQN = "iqn.2014-04.com.pstorage:span"

// spanningTarget has a portal on each node of a lab, and a session at each portal.
type spanningTarget struct {
	t        *testing.T
	lab      *failover.Lab
	sessions [3]*initiator.Session
}

func nodeAddress(i int) string { return fmt.Sprint("10.78.0.", i+1) }

func (x *spanningTarget) run(node int, args ...string) string {
	x.t.Helper()
	out, err := x.lab.Nodes[node].Run(newContext(x.t), args...)
	must(x.t, err)
	return out
}

func (x *spanningTarget) portals(nodes ...int) (args []string) {
	for _, i := range nodes {
		args = append(args, "-a", nodeAddress(i)+"@"+x.lab.Nodes[i].Name)
	}
	return args
}

// do repeats a command on a path until it has the wanted outcome. A busy machine can make a lease
// lapse, which ends the session.
func (x *spanningTarget) do(path int, want string, cdb, out []byte) (in []byte) {
	x.t.Helper()
	eventually.Succeeds(x.t, time.Minute, func() (err error) {
		if x.sessions[path] == nil {
			x.sessions[path], err = x.lab.LoginAt(nodeAddress(path), initiator.Options{Initiator: hostName, Target: spanningIQN})
			return cmp.Or(err, errors.New("logged in"))
		}
		s, room := x.sessions[path], 0
		if out == nil {
			room = 512
		}
		must(x.t, s.SetDeadline(time.Now().Add(30*time.Second)))
		if in, err = s.Do(1, cdb, out, room); err != nil && !errors.Is(err, initiator.ErrStatus) {
			x.t.Logf("path %d: %v", path, errors.Join(err, s.Close()))
			x.sessions[path] = nil
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			return fmt.Errorf("path %d, command %02x: %v, want %q", path, cdb[0], err, want)
		}
		return nil
	})
	return in
}

const (
	succeeds  = "<nil>"
	onStandby = " 04 0b"
)

func TestAnotherHostsPathsBecomeActive(t *testing.T) {
	t.Parallel()
	x := &spanningTarget{t: t, lab: newFailoverLab(t)}
	x.run(0, append([]string{"iscsi", "create", "-n", "span"}, x.portals(0, 1)...)...)
	x.run(0, "iscsi", "lun-add", "-t", "span", "-l", "1", "-s", "1M")
	x.run(2, "iscsi", "start", "-t", "span")
	x.run(0, append([]string{"iscsi", "set", "-t", "span"}, x.portals(0, 1, 2)...)...)
	const key, registrantsOnly = 7, 5
	for path := range x.sessions {
		cdb, list := initiator.Reserve(initiator.RegisterAndIgnore, 0, 0, key, true)
		x.do(path, succeeds, cdb, list)
	}
	cdb, list := initiator.Reserve(initiator.ReserveDisk, registrantsOnly, key, 0, false)
	x.do(2, succeeds, cdb, list)
	x.do(1, onStandby, initiator.Write16(0, 1), tenantData(9))
	x.do(0, succeeds, initiator.Write16(0, 1), tenantData(1))

	x.run(1, "iscsi", "move", "-t", "span")
	x.do(0, onStandby, initiator.Write16(0, 1), tenantData(9))
	x.do(1, succeeds, initiator.Write16(0, 1), tenantData(2))

	x.run(0, "shaman", "drain")
	must(t, x.lab.Nodes[1].PowerOff())
	if got := x.do(2, succeeds, initiator.Read16(0, 1), nil); !bytes.Equal(got, tenantData(2)) {
		t.Errorf("after the failover, the LUN has % x", got[:2])
	}
	if got := x.do(0, succeeds, initiator.ReadReservation(), nil); len(got) < 22 || got[15] != key || got[21] != registrantsOnly {
		t.Errorf("after the failover, the reservation is % x", got)
	}
	eventually.Succeeds(t, time.Minute, func() error {
		if out := x.run(0, "iscsi", "list", "-t", "span"); !strings.Contains(out, "@node1 (standby)") || !strings.Contains(out, "host node2 is down") {
			return errors.New(out)
		}
		return nil
	})
}
