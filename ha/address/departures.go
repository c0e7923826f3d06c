package address

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"pstorage/internal/retry"
)

// departureInterval is how often WatchDepartures looks for addresses.
const departureInterval = time.Second

// WatchDepartures resets this host's connections to a floating address of another process once
// another host announces it, until ctx ends. That process does the same, unless it hangs, which may
// be why the address has moved. Without the capabilities that Open needs, it returns early.
func WatchDepartures(ctx context.Context, log *slog.Logger) {
	for { // most hosts never have such an address, and need no raw sockets
		if !retry.Wait(ctx.Done(), departureInterval) {
			return
		}
		all, _ := netlink.AddrList(nil, netlink.FAMILY_ALL) // the next round tries again
		if slices.ContainsFunc(all, func(a netlink.Addr) bool { return given(&a) }) {
			break
		}
	}
	n, err := Open(log)
	if err != nil {
		log.Info("not watching this host's floating addresses", "error", err)
		return
	}
	defer n.Close()
	for ok := true; ok; ok = retry.Wait(ctx.Done(), departureInterval) {
		n.expectDepartures()
	}
}

// expectDepartures has the present floating addresses handed over when other hosts announce them.
func (n *Network) expectDepartures() {
	all, _ := n.addresses() // the next call tries again
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, a := range all {
		if ip, ok := netip.AddrFromSlice(a.IP); ok && given(&a) {
			n.left[ip.Unmap()] = a.LinkIndex
		}
	}
}
