package hosts

import "errors"

// Tap adds a tap device to the switch, for a virtual machine. It returns the beginning of the
// command line that starts the machine.
func (n *Net) Tap(name string) (enter []string, err error) { return n.tap("hub", name) }

// Tap is Net.Tap for this switch.
func (s *Switch) Tap(name string) (enter []string, err error) { return s.net.tap(s.name, name) }

func (n *Net) tap(bridge, name string) (enter []string, err error) {
	return n.hub.Enter(), errors.Join(
		n.hub.run("ip", "tuntap", "add", "dev", name, "mode", "tap"),
		n.hub.run("ip", "link", "set", name, "master", bridge, "up"),
	)
}

// Alias adds an address to the host.
func (h *Host) Alias(address string) error {
	return h.run("ip", "addr", "add", address+"/24", "dev", "eth0")
}

// Unalias removes an address of the host.
func (h *Host) Unalias(address string) error {
	return h.run("ip", "addr", "del", address+"/24", "dev", "eth0")
}

// Forget removes an address from a card of the host, if it has it, as a reboot does.
func (h *Host) Forget(card, address string) error {
	return h.run("ip", "addr", "flush", "dev", card, "to", address)
}

// CutAddress drops packets from and to an address, until Heal.
func (n *Net) CutAddress(address string) error {
	return errors.Join(
		n.hub.run("nft", "add rule bridge cut c ip saddr "+address+" drop"),
		n.hub.run("nft", "add rule bridge cut c ip daddr "+address+" drop"),
	)
}
