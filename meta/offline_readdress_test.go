package meta

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/ports"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// elsewhere returns an unused address for a server.
func (c *servers) elsewhere() string {
	c.t.Helper()
	address, err := ports.FreePair()
	if err != nil {
		c.t.Fatal(err)
	}
	return strings.Replace(address, "127.0.0.1", "127.0.0.2", 1)
}

// placed waits until all running servers, and Raft on each of them, have the addresses.
func (c *servers) placed(addresses ...string) {
	c.t.Helper()
	await(c.t, "everybody knows "+strings.Join(addresses, ", "), func() bool {
		for _, s := range c.up() {
			right := 0
			_ = s.View(func(v *fsm.View) error {
				for i, m := range v.MetadataServers() {
					client, _ := nextPort(addresses[i])
					if m.Address == addresses[i] && m.ClientAddress == client {
						right++
					}
				}
				return nil
			})
			for i, r := range s.node.Servers() {
				if string(r.Address) == addresses[i] {
					right++
				}
			}
			if right != 2*len(addresses) {
				return false
			}
		}
		return true
	})
}

func TestAServerThatMovesIsFollowed(t *testing.T) {
	effort.Slow(t)
	c := found(t, 3)
	c.create("/before")
	moves := (c.leader() + 1) % 3
	to := c.elsewhere()
	short, cancel := context.WithTimeout(within(t), time.Second)
	defer cancel()
	if err := Move(short, c.dirs[moves], to); err == nil {
		t.Error("a server has moved that runs")
	}
	copied := filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(copied, os.DirFS(c.dirs[moves])); err != nil {
		t.Fatal(err)
	}
	cl := c.client()
	await(t, "the copy is a part of the cluster's health", func() bool {
		attempt, cancel := context.WithTimeout(within(t), time.Second) // the condition ends soon after the last one
		defer cancel()
		if err := Move(attempt, copied, to); err == nil {
			t.Fatal("a copy of a server that runs has moved")
		}
		status, err := cl.Status(within(t), &metapb.StatusRequest{})
		return err == nil && slices.ContainsFunc(status.Conditions, func(c *metapb.Condition) bool {
			return c.Code == "metadata-server-duplicate" && strings.Contains(c.What, to)
		})
	})
	c.stop(moves)
	if err := Move(within(t), c.dirs[moves], to); err != nil {
		t.Fatal(err)
	}
	c.address[moves] = to
	c.start(moves)
	c.placed(c.address...)
	c.create("/after")
	c.has(moves, "/after")
	if err := Move(within(t), c.dirs[moves], c.address[0]); err == nil {
		t.Error("two servers at one address")
	}
}

func TestAStoppedServerFindsOutWhetherTheOthersHaveAQuorum(t *testing.T) {
	c := found(t, 3)
	leader := c.leader()
	c.stop(leader)
	if err := AwaitQuorum(within(t), c.dirs[leader]); err != nil {
		t.Fatal(err)
	}
	c.stop((leader + 1) % 3)
	await(t, "the last server has missed its leader", func() bool {
		attempt, cancel := context.WithTimeout(within(t), 3*readdressInterval)
		defer cancel()
		return errors.Is(AwaitQuorum(attempt, c.dirs[leader]), ErrNoQuorum)
	})
}

func TestTheOnlyServerMoves(t *testing.T) {
	c := found(t, 1)
	c.create("/before")
	c.stop(0)
	c.address[0] = c.elsewhere()
	if err := errors.Join(AwaitQuorum(within(t), c.dirs[0]), Move(within(t), c.dirs[0], c.address[0])); err != nil {
		t.Fatal(err)
	}
	c.start(0)
	c.placed(c.address...)
	c.create("/after")
	c.join()
}

func TestAllServersMoveAtOnce(t *testing.T) {
	effort.Slow(t)
	c := found(t, 3)
	c.create("/before")
	to := map[uint64]string{}
	for i := range c.dirs {
		to[uint64(i+1)] = c.elsewhere()
	}
	if _, err := Readdress(c.dirs[0], to); err == nil {
		t.Error("a server was told that runs")
	}
	for i := range c.dirs {
		c.stop(i)
	}
	if _, err := Readdress(c.dirs[0], map[uint64]string{7: to[1]}); !errors.Is(err, ErrUnknownNumber) {
		t.Errorf("number 7: %v", err)
	}
	if _, err := Readdress(c.dirs[0], map[uint64]string{1: to[1], 2: to[1]}); !errors.Is(err, fsm.ErrInvalid) {
		t.Errorf("two servers at one address: %v", err)
	}
	for i, dir := range c.dirs {
		if all, err := Readdress(dir, to); err != nil || len(all) != 3 {
			t.Fatalf("%v, %v", all, err)
		}
		c.address[i] = to[uint64(i+1)]
	}
	for i := range c.dirs {
		c.start(i)
	}
	c.placed(c.address...)
	c.create("/after")
	for i, dir := range c.dirs {
		c.has(i, "/before")
		await(t, "what was said is forgotten", func() bool { _, err := os.Stat(filepath.Join(dir, routesFile)); return os.IsNotExist(err) })
	}
	// After another restart they still find each other.
	for i := range c.dirs {
		c.stop(i)
	}
	c.start(1)
	c.start(2)
	c.create("/later")
}
