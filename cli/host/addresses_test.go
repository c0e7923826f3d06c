package host

import (
	"errors"
	"log/slog"
	"os"
	"testing"

	"pstorage/itest/harness/hosts"
	"pstorage/meta/discovery"
	"pstorage/meta/networks"
)

// Earlier releases have stored addresses only in the directories of the servers.
func TestAHostWithoutAStoredChoiceFollowsItsServers(t *testing.T) {
	h := hosts.ForTest(t, 1).Host(0)
	l, dir, back := discovery.Paths(t.TempDir(), "pcs1"), t.TempDir(), networks.Texts{Back: "10.77.0.0/24"}
	hosts.Require(t, errors.Join(h.Alias("10.77.0.11"), h.Alias("10.77.0.21"), SavedAddress{"10.77.0.11:0", true}.Save(dir),
		RecordService(l, Service{Kind: "cs", ID: 1025, Dir: dir})))
	check := func(when string) {
		t.Helper()
		hosts.Require(t, h.Do(func() error {
			here, err := KeepAddresses(t.Context(), l, back, "", slog.Default())
			server, errServer := here.OnBack("0")
			forward, errForward := ForwardAddress(l, func() string { return "10.77.0.2:2511" })()
			if server != "10.77.0.11:0" || forward.String() != "10.77.0.11" {
				t.Errorf("%s: servers listen at %s, and front ends at %v", when, server, forward)
			}
			return errors.Join(err, errServer, errForward)
		}))
	}
	check("with a chunk server")
	hosts.Require(t, os.RemoveAll(dir))
	check("after its disk was removed")
}

func TestADaemonWaitsForTheAddressThatItsHostHasChosen(t *testing.T) {
	n, err := hosts.IPv6.New(1)
	hosts.Require(t, err)
	defer n.Close()
	h, l := n.Host(0), discovery.Paths(t.TempDir(), "pcs1")
	hosts.Require(t, errors.Join(SelectAddress(l, h.Address()), h.Halt(), h.Boot())) // the address is tentative now
	hosts.Require(t, h.Do(func() error {
		here, err := KeepAddresses(t.Context(), l, networks.Texts{Back: "fd77::/64"}, "", slog.Default())
		if err == nil {
			_, err = here.OnBack("0")
		}
		return err
	}))
}
