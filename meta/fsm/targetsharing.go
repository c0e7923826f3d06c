package fsm

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"pstorage/meta/fsm/fsmpb"
)

// Targets that have an IP address in common have all of their addresses in common, are registered
// on the same host, and form one HA resource. An address therefore still belongs to one resource
// (R17). Target.shared marks these targets. The mark stays when only one of them is left, so that
// the resource keeps its name.

// sharingLevel is the level at which targets can share addresses.
const sharingLevel = 12

// SharedAddress returns the address that identifies the targets with which t shares its addresses.
// It is empty if they are its own.
func SharedAddress(t *fsmpb.Target) string {
	if len(t.GetShared()) == 0 {
		return ""
	}
	return t.Shared[0]
}

// ResourceOf returns the name of the HA resource that a target belongs to.
func ResourceOf(t *fsmpb.Target) string {
	if address := SharedAddress(t); address != "" {
		return TargetResource + address
	}
	return TargetResource + t.Name
}

// Peers returns the other targets that have one of the addresses of t.
func (v *View) Peers(t *fsmpb.Target) []*fsmpb.Target { return v.peers(t) }

func (tx *txn) peers(t *fsmpb.Target) []*fsmpb.Target {
	own := addressesOf(t)
	return slices.DeleteFunc(tx.targetList(), func(other *fsmpb.Target) bool {
		return other.Name == t.Name || !slices.ContainsFunc(addressesOf(other), func(ip netip.Addr) bool { return slices.Contains(own, ip) })
	})
}

func sameAddresses(a, b *fsmpb.Target) bool {
	x, y := addressesOf(a), addressesOf(b)
	slices.SortFunc(x, netip.Addr.Compare)
	slices.SortFunc(y, netip.Addr.Compare)
	return slices.Equal(x, y)
}

// checkSharing fails if a target has some, but not all, of the addresses of another.
func (tx *txn) checkSharing(t *fsmpb.Target) error {
	for _, other := range tx.peers(t) {
		own := addressesOf(t)
		common := slices.DeleteFunc(addressesOf(other), func(ip netip.Addr) bool { return !slices.Contains(own, ip) })[0]
		switch {
		case tx.level() < sharingLevel:
			return fmt.Errorf("address %s belongs to target %s, and targets cannot share an address until all metadata servers are upgraded: %w",
				common, other.Name, ErrExists)
		case !sameAddresses(t, other):
			return fmt.Errorf("a target with the address %s %w (%s); targets can share an address only if they have the same addresses, so specify exactly %s",
				common, ErrExists, other.Name, strings.Trim(fmt.Sprint(addressesOf(other)), "[]"))
		}
	}
	return nil
}

// join prepares a target that is new, or has new addresses, to share them with the targets that
// have them already. It changes nothing if it fails.
func (tx *txn) join(t *fsmpb.Target) error {
	t.Shared = nil
	peers := tx.peers(t)
	if len(peers) == 0 {
		return nil
	}
	first := peers[0]
	if t.Host != first.Host && (servingNodeTable{tx}).get(first.Host) == nil { // on an HA node, the caller cannot know where the address is
		return fmt.Errorf("target %s: address %s belongs to target %s, and targets that share an address must be registered on the same host: %w",
			t.Name, addressesOf(t)[0], first.Name, ErrExists)
	}
	if len(first.Shared) == 0 {
		tx.beginSharing(first)
	}
	t.Host, t.Shared = first.Host, first.Shared
	return nil
}

// beginSharing renames a target's resource after its first address. The generation and the order of
// the addresses stay, so the node continues to serve it without interruption.
func (tx *txn) beginSharing(t *fsmpb.Target) {
	before := ResourceOf(t)
	for _, ip := range addressesOf(t) {
		t.Shared = append(t.Shared, ip.String())
	}
	tx.putTarget(t)
	if r := (resourceTable{tx}).record(before); r != nil {
		tx.delete(tx.resources, []byte(before))
		r.Name = ResourceOf(t)
		tx.putMessage(tx.resources, []byte(r.Name), r)
	}
}

// registerPeers registers the targets that share the addresses of t on its new host. They must be
// stopped. It changes nothing if it fails.
func (tx *txn) registerPeers(t *fsmpb.Target) error {
	peers := tx.peers(t)
	if i := slices.IndexFunc(peers, (*fsmpb.Target).GetEnabled); i >= 0 {
		return fmt.Errorf("target %s shares address %s with target %s, which is running; stop it first: %w", t.Name, SharedAddress(t), peers[i].Name, ErrInUse)
	}
	for _, other := range peers {
		other.Host = t.Host
		tx.putTarget(other)
	}
	return nil
}

// targetsOf returns the targets of a resource.
func (tx *txn) targetsOf(resource string) []*fsmpb.Target {
	name := resource[len(TargetResource):]
	if _, err := netip.ParseAddr(name); err == nil {
		return slices.DeleteFunc(tx.targetList(), func(t *fsmpb.Target) bool { return SharedAddress(t) != name })
	}
	if t := tx.target(name); t != nil && len(t.Shared) == 0 {
		return []*fsmpb.Target{t}
	}
	return nil
}

// checkShared verifies that all targets with the same address are in one resource on one host.
func checkShared(targets []*fsmpb.Target) error {
	owners := map[netip.Addr]*fsmpb.Target{}
	for _, t := range targets {
		own := addressesOf(t)
		for _, ip := range own {
			other := owners[ip]
			if len(t.Shared) > 0 && (len(t.Shared) != len(own) || !slices.Contains(t.Shared, ip.String())) ||
				other != nil && (len(t.Shared) == 0 || !slices.Equal(t.Shared, other.Shared) || t.Host != other.Host) {
				return fmt.Errorf("target %s shares address %s inconsistently: %w", t.Name, ip, ErrCorrupt)
			}
			owners[ip] = t
		}
	}
	return nil
}
