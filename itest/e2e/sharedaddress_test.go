//go:build e2e

package e2e

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/failover"
	initiator "pstorage/itest/harness/iscsi"
)

var sharing = flag.Int("sharing", 4, "how many targets share one moving address")

// tenants are targets at the lab's addresses, each with one volume and one allowed initiator.
type tenants struct {
	t   *testing.T
	lab *failover.Lab
}

func tenantIQN(i int) string  { return fmt.Sprint("iqn.2014-04.com.pstorage:tenant", i) }
func tenantHost(i int) string { return fmt.Sprint("iqn.2014-04.com.example:host", i) }
func tenantData(i int) []byte { return bytes.Repeat([]byte{byte(i), byte(i >> 8)}, 256) }

// run runs a command on a host that does not have the address at first.
func (x tenants) run(args ...string) {
	x.t.Helper()
	if _, err := x.lab.Nodes[2].Run(newContext(x.t), args...); err != nil {
		x.t.Fatal(err)
	}
}

func (x tenants) add(i int) {
	volume := fmt.Sprint("volume", i)
	x.run("create", volume, "-s", "1M")
	x.run("iscsi", "create", "-n", tenantIQN(i), "-a", failover.SecondAddress, "-a", failover.Address, "-i", tenantHost(i))
	x.run("iscsi", "lun-add", "-t", tenantIQN(i), "-l", "1", "--volume", volume)
	x.run("iscsi", "start", "-t", tenantIQN(i))
}

// login opens a session that lasts until the test ends.
func (x tenants) login(o initiator.Options) (s *initiator.Session) {
	x.t.Helper()
	eventually.Succeeds(x.t, time.Minute, func() (err error) {
		s, err = x.lab.Login(o)
		return err
	})
	x.t.Cleanup(func() { _ = s.Close() })
	deadline, _ := x.t.Deadline()
	must(x.t, s.SetDeadline(deadline))
	return s
}

// do runs a command in a new session, which it leaves open.
func (x tenants) do(i int, cdb, out []byte) []byte {
	x.t.Helper()
	in, err := x.login(initiator.Options{Initiator: tenantHost(i), Target: tenantIQN(i)}).DoWhenReady(1, cdb, out, 512-len(out))
	must(x.t, err)
	return in
}

func TestTargetsShareAMovingAddress(t *testing.T) {
	t.Parallel()
	lab := newFailoverLab(t)
	x := tenants{t, lab}
	first := x.login(initiator.Options{Initiator: hostName, Target: failover.Target})
	for i := range *sharing + 1 {
		x.add(i)
		must(t, writes(first))
	}
	x.run("iscsi", "stop", "-t", tenantIQN(*sharing))
	x.run("iscsi", "delete", "-t", tenantIQN(*sharing))
	must(t, writes(first)) // it has not been disturbed

	discovery := x.login(initiator.Options{Initiator: tenantHost(1)})
	if text, err := discovery.Targets(); err != nil || strings.Count(text, "TargetName=") != 2 || !strings.Contains(text, tenantIQN(1)) {
		t.Errorf("discovered %q, %v; want its own target and the open one", text, err)
	}
	for i := range *sharing {
		x.do(i, initiator.Write16(0, 1), tenantData(i))
		x.do(i, append([]byte{0x35}, make([]byte, 9)...), nil) // SYNCHRONIZE CACHE
	}
	user, err := lab.StartUser()
	must(t, err)
	for _, event := range []struct {
		name string
		do   func() error
	}{
		{"a planned move", func() error { return lab.Move(newContext(t), lab.Nodes[1]) }},
		{"a failover", lab.Nodes[1].PowerOff},
	} {
		began := time.Now()
		must(t, errors.Join(event.do(), user.Await(newContext(t))))
		for i := range *sharing {
			if got := x.do(i, initiator.Read16(0, 1), nil); !bytes.Equal(got, tenantData(i)) {
				t.Fatalf("after %s, target %d has other data", event.name, i)
			}
		}
		t.Logf("%s: the longest request took %v, and all targets were read after %v", event.name, user.Longest(began, time.Now()), time.Since(began))
	}
	_, err = user.Stop()
	must(t, err)
}
