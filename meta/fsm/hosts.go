package fsm

import (
	"fmt"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// maxHosts is how many hosts are remembered. If there are more, those without targets are
// forgotten.
const maxHosts = 1024

// Host returns the host with an identity, nil if there is none.
func (v *View) Host(id string) *fsmpb.Host { return v.host(id) }

func (tx *txn) host(id string) *fsmpb.Host {
	h := &fsmpb.Host{}
	if id == "" || !tx.getMessage(tx.hosts, []byte(id), h) {
		return nil
	}
	return h
}

// HostNamed returns the host that has a name, nil if there is none.
func (v *View) HostNamed(name string) *fsmpb.Host {
	all := v.hostList()
	if i := slices.IndexFunc(all, func(h *fsmpb.Host) bool { return h.Name == name }); i >= 0 {
		return all[i]
	}
	return nil
}

// Hosts returns the hosts that serve targets, by identity.
func (v *View) Hosts() []*fsmpb.Host { return v.hostList() }

func (tx *txn) hostList() (out []*fsmpb.Host) {
	for _, key := range keysWith(tx.hosts, nil) {
		if h := tx.host(string(key)); h != nil {
			out = append(out, h)
		}
	}
	return out
}

func checkHost(h *fsmpb.Host) error {
	for _, text := range []string{h.GetId(), h.GetName(), h.GetPlace(), h.GetAddress()} {
		if len(text) > MaxHost {
			return fmt.Errorf("host %q: %w", shorten(h.GetName()), ErrInvalid)
		}
	}
	if h.GetId() == "" || h.GetName() == "" {
		return fmt.Errorf("host %q has no name or no ID: %w", shorten(h.GetName()), ErrInvalid)
	}
	return nil
}

// setHost stores the record of a host. Targets that were registered by the host's name alone move
// to its identity. A new host replaces another one with the same name, which was reinstalled and
// has lost its identity. The leader has checked that no other host with the name is alive.
func (tx *txn) setHost(c *fsmpb.SetHost) error {
	h := c.Host
	if err := checkHost(h); err != nil {
		return err
	}
	before := []string{h.Name}
	if tx.host(h.Id) == nil {
		for _, other := range tx.hostList() {
			if other.Name == h.Name {
				before = append(before, other.Id)
				tx.delete(tx.hosts, []byte(other.Id))
			}
		}
		if err := tx.roomForHost(); err != nil {
			return err // nothing was deleted then, or there would be free space
		}
	}
	tx.putMessage(tx.hosts, []byte(h.Id), h)
	for _, t := range tx.targetList() {
		if t.Host != h.Id && slices.Contains(before, t.Host) {
			t.Host = h.Id
			tx.putTarget(t)
		}
	}
	return nil
}

// roomForHost forgets a host without targets if there are too many.
func (tx *txn) roomForHost() error {
	all := tx.hostList()
	if len(all) < maxHosts {
		return nil
	}
	targets := tx.targetList()
	for _, h := range all {
		if !slices.ContainsFunc(targets, func(t *fsmpb.Target) bool { return t.Host == h.Id }) {
			tx.delete(tx.hosts, []byte(h.Id))
			return nil
		}
	}
	return fmt.Errorf("the maximum of %d hosts with targets has been reached: %w", maxHosts, ErrInvalid)
}

func (v *View) checkHosts() error {
	for _, key := range keysWith(v.hosts, nil) {
		if h := v.host(string(key)); h == nil || h.Id != string(key) || checkHost(h) != nil {
			return fmt.Errorf("invalid record of host %q: %w", key, ErrCorrupt)
		}
	}
	return nil
}
