package cs

import (
	"errors"
	"net"
	"slices"
	"strings"
	"testing"

	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/meta/metapb"
)

// An administrator who reads LOST would not drop the dead disk, and would wait for copies that are
// never made.
func TestNothingIsCalledLostThatIsNot(t *testing.T) {
	would := &metapb.RemoveServersReply{Servers: []*metapb.Removal{{Id: 1026, Replicas: 40, Degraded: 40, State: metapb.Server_OFFLINE}}}
	if question, _ := dropQuestion(would, map[uint32]uint64{}); strings.Contains(question, "LOST") || !strings.Contains(question, "and 0 none at all.") {
		t.Error(question)
	}
	would.Servers[0].Lost = 1
	if question, _ := dropQuestion(would, map[uint32]uint64{}); !strings.Contains(question, "and 1 none at all: LOST.") {
		t.Error(question)
	}
}

// The release may wait for one of these servers, even for the released one itself.
func TestWhoWaitsForARemovalSeesWhichServersAreNotUp(t *testing.T) {
	reply := &metapb.StatusReply{Servers: []*metapb.Server{{Id: 1025, State: metapb.Server_ACTIVE, Releasing: true, Members: 40}, {Id: 1026, State: metapb.Server_ACTIVE},
		{Id: 1027, State: metapb.Server_OFFLINE}, {Id: 1028, State: metapb.Server_DROPPED}, {Id: 1029, State: metapb.Server_INACTIVE, Releasing: true, Members: 2}}}
	left, line, err := removalState(reply, []uint32{1025, 1029})
	if want := "2 chunk servers releasing, 42 chunks left; not up: 1027, 1029"; left != 2 || line != want || err != nil {
		t.Errorf("%d, %q, %v, want %q", left, line, err, want)
	}
}

// If the metadata servers are on other machines, these have to reach the chunk server too.
func TestAChunkServerListensWhereItReachesTheMetadataServersFrom(t *testing.T) {
	var secure, insecure cmdutil.Env
	insecure.Insecure = true
	if at, err := host.AddressTowards(&secure, []string{"127.0.0.1:2510", "[::1]:2510"}); at != "" || err != nil {
		t.Errorf("beside them: %q, %v", at, err)
	}
	all, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(all, func(a net.Addr) bool { return a.(*net.IPNet).IP.IsGlobalUnicast() })
	if i < 0 {
		t.Skip("this machine has loopback alone")
	}
	own := all[i].(*net.IPNet).IP.String()
	mds := []string{"127.0.0.1:2510", net.JoinHostPort(own, "2510")}
	if at, err := host.AddressTowards(&insecure, mds); at != net.JoinHostPort(own, "0") || err != nil {
		t.Errorf("towards %s: %q, %v", own, at, err)
	}
	if at, err := host.AddressTowards(&secure, mds); cmdutil.ExitCode(err) != cmdutil.ExitUsage || !strings.Contains(err.Error(), "--insecure-network") {
		t.Errorf("towards %s without --insecure-network: %q, %v", own, at, err)
	}
	const refusal = "this machine has not joined"
	secure.Closed = func() (bool, error) { return false, errors.New(refusal) }
	if at, err := host.AddressTowards(&secure, mds); err == nil || err.Error() != refusal {
		t.Errorf("towards a cluster that refuses the machine: %q, %v", at, err)
	}
}
