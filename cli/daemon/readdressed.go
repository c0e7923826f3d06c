package daemon

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"pstorage/cli/host"
	"pstorage/internal/retry"
	"pstorage/meta"
	"pstorage/meta/discovery"
	"pstorage/meta/networks"
)

// readdressInterval is how often a daemon checks whether its host still has its address.
const readdressInterval = 2 * time.Second

// errReaddressed ends a daemon whose host has another address. The service manager starts it again,
// and then it listens there.
var errReaddressed = errors.New("the host's address has changed, so the daemon must be restarted")

// readdressed returns a channel that is closed when a daemon's host has another address instead of
// the one that it listens at. next returns the address at which the daemon would listen if it was
// started now. The channel stays open as long as there is none: the old one may come back.
func readdressed(ctx context.Context, at string, next func() (string, error)) <-chan struct{} {
	moved := make(chan struct{})
	go func() {
		before := ""
		for retry.Sleep(ctx, readdressInterval) == nil {
			now := ""
			if host.NotLocal(at) {
				now, _ = next()
			}
			if now != "" && now == before { // twice, as interfaces get their addresses one after the other
				close(moved)
				return
			}
			before = now
		}
	}()
	return moved
}

// nextOfMDS is for readdressed. Without a back network nobody can tell which address is in the
// place of the old one.
func nextOfMDS(l discovery.Layout, dir string) func() (string, error) {
	return func() (string, error) {
		t, err := meta.NetworksOf(dir)
		if err != nil {
			return "", err
		}
		here, err := host.Networks(l, t)
		if err != nil || !here.Back.IsSet() {
			return "", err
		}
		at, err := meta.AddressOf(dir)
		if err != nil {
			return "", err
		}
		_, port, err := net.SplitHostPort(at)
		if err != nil {
			return "", err
		}
		return here.OnBack(port)
	}
}

// readdressedFront is readdressed for front ends at names of front networks: asked is what was
// asked for, and got the addresses that this has led to.
func readdressedFront(ctx context.Context, l discovery.Layout, t networks.Texts, asked, got []string) <-chan struct{} {
	i := slices.IndexFunc(got, func(address string) bool { return !slices.Contains(asked, address) })
	if i < 0 {
		return nil // addresses that were given do not change
	}
	return readdressed(ctx, got[i], func() (string, error) {
		here, err := host.Networks(l, t)
		if err != nil {
			return "", err
		}
		now, err := here.OnFront(asked, 0)
		return strings.Join(now, " "), err
	})
}
