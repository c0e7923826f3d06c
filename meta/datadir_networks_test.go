package meta

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/itest/harness/effort"
	"pstorage/meta/config"
	"pstorage/meta/metapb"
	"pstorage/meta/networks"
)

// Loopback stands for the cluster's networks here: metadata servers choose among its addresses
// alike.
func TestMetadataServersKnowTheNetworksBeforeTheyListen(t *testing.T) {
	effort.Slow(t)
	c := found(t, 3)
	set := func(back string) error {
		_, err := c.client().SetConfig(within(t), &metapb.SetConfigRequest{Set: map[string]string{config.Back: back, config.Front: "lan=10.1.0.0/16"}})
		return err
	}
	if err := set("203.0.113.0/24"); status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "no address in the back network") {
		t.Errorf("where no metadata server could start: %v", err)
	}
	if err := set("127.0.0.0/8"); err != nil {
		t.Fatal(err)
	}
	want := networks.Texts{Back: "127.0.0.0/8", Front: "lan=10.1.0.0/16"}
	inAllFolders := func() bool {
		for _, dir := range c.dirs {
			if got, err := NetworksOf(dir); err != nil || got != want {
				return false
			}
		}
		return true
	}
	await(t, "all folders have the networks", inAllFolders)

	for i := range c.dirs {
		c.stop(i)
	}
	c.start(0) // alone it has no leader, and still knows
	reply, err := dial(t, c.addresses()[0]).Members(within(t), &metapb.MembersRequest{})
	if err != nil || reply.Back != want.Back || reply.Front != want.Front {
		t.Errorf("without a leader: %v, %v", reply, err)
	}
	c.stop(0)

	want = networks.Texts{Back: "127.0.0.0/16"}
	for i, dir := range c.dirs {
		if err := GiveNetworks(dir, want); err != nil {
			t.Fatal(err)
		}
		c.start(i)
	}
	await(t, "the cluster has the networks that it was given", func() bool {
		reply, err := c.client().Status(within(t), &metapb.StatusRequest{})
		return err == nil && reply.Config[config.Back] == want.Back && reply.Config[config.Front] == "" && len(reply.Networks) == 1 && inAllFolders()
	})
	if err := GiveNetworks(c.dirs[0], want); err == nil {
		t.Error("the networks of a server that runs were changed")
	}
}

// A server that is stopped right after a change goes by it when it starts again.
func TestTheNetworksAreKeptWhenAServerStops(t *testing.T) {
	c := found(t, 1)
	if _, err := c.client().SetConfig(within(t), &metapb.SetConfigRequest{Set: map[string]string{config.Back: "127.0.0.0/8"}}); err != nil {
		t.Fatal(err)
	}
	c.stop(0)
	if got, err := NetworksOf(c.dirs[0]); err != nil || got.Back != "127.0.0.0/8" {
		t.Errorf("%+v, %v", got, err)
	}
}

// The file of a metadata server's folder stays readable.
func TestTheFileWithTheNetworksIsAsBefore(t *testing.T) {
	dir := t.TempDir()
	const before = `{"back":"10.30.100.0/24","front":"lan=192.168.10.0/24","applied":345,"given":true}` + "\n"
	if err := os.WriteFile(filepath.Join(dir, networksFile), []byte(before), 0o600); err != nil {
		t.Fatal(err)
	}
	got, err := readNetworks(dir)
	want := networksKept{Back: "10.30.100.0/24", Front: "lan=192.168.10.0/24", Applied: 345, Given: true}
	if err != nil || got != want {
		t.Fatalf("%+v, %v", got, err)
	}
	if err := got.save(dir); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(filepath.Join(dir, networksFile)); err != nil || string(text) != before {
		t.Errorf("%s, %v", text, err)
	}
}

// Between its election and its first commit a server has a state without the networks that it was
// given. It must not take that state for the cluster's.
func TestAServerThatWasJustElectedKeepsTheNetworksItWasGiven(t *testing.T) {
	c := found(t, 1)
	s := leads(t, c.up()...)
	leadership{s}.End() // Raft still has it as the leader
	given := networksKept{Back: "127.0.0.0/8", Given: true}
	s.networks.Store(&given)
	if err := s.keepNetworks(); err != nil || *s.networks.Load() != given {
		t.Errorf("%+v, %v", s.networks.Load(), err)
	}
}
