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
func (v *View) Host(id string) *fsmpb.Host { return hostTable{v.txn}.get(id) }

// hostTable has the hosts that serve targets, in the bucket "hosts".
type hostTable struct{ tx *txn }

func (hosts hostTable) get(id string) *fsmpb.Host {
	h := &fsmpb.Host{}
	if id == "" || !hosts.tx.getMessage(hosts.tx.hosts, []byte(id), h) {
		return nil
	}
	return h
}

// HostNamed returns the host that has a name, nil if there is none.
func (v *View) HostNamed(name string) *fsmpb.Host {
	all := hostTable{v.txn}.list()
	if i := slices.IndexFunc(all, func(h *fsmpb.Host) bool { return h.Name == name }); i >= 0 {
		return all[i]
	}
	return nil
}

// Hosts returns the hosts that serve targets, by identity.
func (v *View) Hosts() []*fsmpb.Host { return hostTable{v.txn}.list() }

func (hosts hostTable) list() (out []*fsmpb.Host) {
	for _, key := range keysWith(hosts.tx.hosts, nil) {
		if h := hosts.get(string(key)); h != nil {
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

// set stores the record of a host. Targets that were registered by the host's name alone move to
// its identity. A new host replaces another one with the same name, which was reinstalled and has
// lost its identity. The leader has checked that no other host with the name is alive.
func (hosts hostTable) set(c *fsmpb.SetHost) error {
	h := c.Host
	if err := checkHost(h); err != nil {
		return err
	}
	before := []string{h.Name}
	if hosts.get(h.Id) == nil {
		for _, other := range hosts.list() {
			if other.Name == h.Name {
				before = append(before, other.Id)
				hosts.tx.delete(hosts.tx.hosts, []byte(other.Id))
			}
		}
		if err := hosts.makeRoom(); err != nil {
			return err // nothing was deleted then, or there would be free space
		}
	}
	hosts.tx.putMessage(hosts.tx.hosts, []byte(h.Id), h)
	for _, t := range hosts.tx.targetList() {
		if replaceHost(t, before, h.Id) {
			hosts.tx.putTarget(t)
		}
	}
	return nil
}

// makeRoom forgets a host without targets if there are too many.
func (hosts hostTable) makeRoom() error {
	all := hosts.list()
	if len(all) < maxHosts {
		return nil
	}
	targets := hosts.tx.targetList()
	for _, h := range all {
		if !slices.ContainsFunc(targets, func(t *fsmpb.Target) bool { return slices.Contains(HostsOf(t), h.Id) }) {
			hosts.tx.delete(hosts.tx.hosts, []byte(h.Id))
			return nil
		}
	}
	return fmt.Errorf("the maximum of %d hosts with targets has been reached: %w", maxHosts, ErrInvalid)
}

func (v *View) checkHosts() error {
	for _, key := range keysWith(v.hosts, nil) {
		if h := (hostTable{v.txn}).get(string(key)); h == nil || h.Id != string(key) || checkHost(h) != nil {
			return fmt.Errorf("invalid record of host %q: %w", key, ErrCorrupt)
		}
	}
	return nil
}

func (hosts hostTable) forget(c *fsmpb.ForgetHosts) error {
	targets := slices.DeleteFunc(hosts.tx.targetList(), func(t *fsmpb.Target) bool { return !slices.Contains(c.Identities, t.Host) })
	if i := slices.IndexFunc(targets, (*fsmpb.Target).GetEnabled); i >= 0 {
		return fmt.Errorf("target %s runs on the host: %w", targets[i].Name, ErrInUse)
	}
	for _, t := range targets {
		t.Host = ""
		hosts.tx.putTarget(t)
		resourceTable(hosts).registeredElsewhere(ResourceOf(t))
	}
	hosts.forgetPortals(c.Identities)
	for _, id := range c.Identities {
		if hosts.get(id) != nil {
			hosts.tx.delete(hosts.tx.hosts, []byte(id))
		}
	}
	return nil
}
