package clients

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/hosts"
)

// mountNodes are the guests that mount the volume in turn, with their addresses.
var mountNodes = map[string]string{"a": "10.77.0.201", "b": "10.77.0.202"}

// Steps that the trial does itself, to the guest that is named.
const (
	cutOff = "cut off"
	heal   = "heal"
)

// mountSteps move a mounted file system between two hosts, with addresses on a VLAN of a bond. A
// drained host gets nothing, which is how the steps decide where it is.
var mountSteps = []step{
	{"b", "shaman drain"},
	{"a", "shaman add data --mount v:/mnt:ext4 ${addresses[@]/#/--address } && soon is_mounted && synced first"},
	{"b", "soon reaches"},

	// The daemon is restarted: the file system goes on.
	{"a", "crash && held_back waited && serve && wait $writer && has waited"},

	// By plan, with files that are not synced.
	{"a", "echo unsynced > /mnt/unsynced && shaman undrain b && shaman drain && soon nothing_is_left && soon reaches"},
	{"b", "soon is_mounted && has first waited && grep -q unsynced /mnt/unsynced && shaman undrain a"},

	// The host is cut off, and returns when the other one has come and gone: the volume is free then.
	{"b", cutOff},
	{"b", "held_back stale"},
	{"a", "soon is_mounted && synced second && shaman set data --stopped && soon nothing_is_left && shaman drain"},
	{"b", heal},
	{"b", "soon nothing_is_left && shaman set data --stopped=false && soon is_mounted && has first waited second && lacks stale"},

	// The daemon is dead until the other host has taken over: its next process cleans up.
	{"b", "shaman undrain a && crash && held_back stale"},
	{"a", "soon is_mounted && synced third && shaman set data --stopped && soon nothing_is_left"},
	{"b", "serve && soon nothing_is_left && shaman set data --stopped=false"},
	{"a", "soon is_mounted && has first waited second third && lacks stale && shaman set data --stopped && soon nothing_is_left"},
}

// guestFailoverMount has two guests, which are hosts of a cluster, take a mounted volume over from
// each other. The kernel of the one that has lost it must not write to it any more (R16disk).
func (j *runner) guestFailoverMount(ctx context.Context) (string, error) {
	return trial.WithGuestNetwork(ctx, func(ctx context.Context, net *hosts.Net) (said string, err error) {
		c, err := cluster.New(ctx, j.Binary, j.Dir, cluster.Options{Servers: 1, Hosts: []cluster.Host{{On: net.Host(0)}}})
		if err != nil {
			return "", err
		}
		defer func() { err = errors.Join(err, c.Stop()) }()
		image := filepath.Join(j.Dir, "ext4")
		if err := trial.RunTail(ctx, "mke2fs", "-q", "-t", "ext4", image, "64M"); err != nil {
			return "", err
		}
		if _, err := c.Run(ctx, "convert", image, "volume:v", "--format", "raw"); err != nil {
			return "", err
		}
		if err := j.playMounts(ctx, net, net.Host(0).Address()); err != nil {
			return "", err
		}
		if _, err := c.Run(ctx, "convert", "volume:v", image+".raw"); err != nil {
			return "", err
		}
		return "a mounted ext4 went on after a restart of the daemon, and at another host by plan, after a cut and after a crash; " +
				"what the host before had held back was never written, and e2fsck finds nothing",
			trial.RunTail(ctx, "e2fsck", "-fn", image+".raw")
	})
}

// playMounts boots the guests, and runs mountSteps.
func (j *runner) playMounts(ctx context.Context, net *hosts.Net, mds string) error {
	guests := map[string]*cluster.Shell{}
	for name, address := range mountNodes {
		enter, err := net.Tap("tap" + name)
		if err != nil {
			return err
		}
		if guests[name], err = j.BootShell(ctx, enter, name, "node.sh", "-t", "tap"+name+","+address+"/24", "-f", j.Binary); err != nil {
			return err
		}
		defer guests[name].Kill()
		if _, err := guests[name].Do(ctx, fmt.Sprintf("join %s %s %s", name, cluster.Name, mds)); err != nil {
			return err
		}
	}
	for i, s := range mountSteps {
		var err error
		switch s.command {
		case cutOff:
			err = net.CutAddress(mountNodes[s.guest])
		case heal:
			err = net.Heal()
		default:
			_, err = guests[s.guest].Do(ctx, s.command)
		}
		if err != nil {
			return fmt.Errorf("step %d: %w", i+1, err)
		}
	}
	return nil
}
