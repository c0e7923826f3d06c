package address

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"
)

// ErrConflict means that another machine answers for an address.
var ErrConflict = errors.New("the address is in use by another host")

// RFC 5227 spreads its three probes over several seconds, for hosts whose links have just come up.
// These links are up, and an administrator waits.
const (
	conflictProbes   = 3
	conflictInterval = 200 * time.Millisecond
)

// addressProbe waits for a claim to an address.
type addressProbe struct {
	ip     netip.Addr
	local  []Link                // whose claims do not count
	answer chan net.HardwareAddr // holds one
}

func (p *addressProbe) receive(c claim) {
	if c.ip != p.ip || slices.ContainsFunc(p.local, func(l Link) bool { return bytes.Equal(l.MAC, c.mac) }) {
		return
	}
	select {
	case p.answer <- c.mac:
	default:
	}
}

// Probe returns ErrConflict if another machine on a link has an address (RFC 5227, and duplicate
// address detection for IPv6). It takes 600 ms if none has. local are all interfaces of this host.
func (n *Network) Probe(ctx context.Context, ip netip.Addr, on Link, local []Link) error {
	if on.MAC == nil {
		return nil
	}
	p := &addressProbe{ip: ip, local: local, answer: make(chan net.HardwareAddr, 1)}
	n.mu.Lock()
	n.probes[p] = struct{}{}
	n.mu.Unlock()
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.probes, p)
	}()
	for range conflictProbes {
		if err := n.Send(on.Index, conflictProbe(ip, on.MAC)); err != nil {
			return fmt.Errorf("cannot probe for %s on %s: %w", ip, on.Name, err)
		}
		select {
		case mac := <-p.answer:
			return fmt.Errorf("%w (MAC address %s); choose a free address, or remove it from that host", ErrConflict, mac)
		case <-time.After(conflictInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
