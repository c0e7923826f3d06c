package hosts

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Cable connects a host's card with a switch or with another host.
type Cable struct {
	Card string
	Peer *Host // nil: it leads to a switch
	// Front is set if the cable carries only the traffic of clients.
	Front bool

	hub   space
	ports []string
}

// assigned is an address of a card, as ip takes it.
type assigned struct{ card, address string }

func (a assigned) command() string { return "addr add dev " + a.card + " " + a.address }

// Cables returns the cables that the layout has given the host.
func (h *Host) Cables() []Cable { return h.cables }

// Pull pulls the cable, so that both ends lose their carrier.
func (c Cable) Pull() error { return c.set("down") }

// Plug undoes Pull.
func (c Cable) Plug() error { return c.set("up") }

func (c Cable) set(state string) (err error) {
	for _, port := range c.ports {
		err = errors.Join(err, c.hub.run("ip", "link", "set", port, state))
	}
	return err
}

// plug creates a card, with a cable to a port of a bridge.
func (h *Host) plug(card, bridge, port string) error {
	h.cables = append(h.cables, Cable{Card: card, hub: h.net.hub, ports: []string{port}})
	return h.net.hub.ip(fmt.Sprintf("link add %s master %s up type veth peer name %s netns %s", port, bridge, card, h.path()))
}

// connect creates and configures the host's cards, and waits until its address is usable.
func (h *Host) connect(wire func(*Host) error) error {
	if err := wire(h); err != nil {
		return err
	}
	if err := h.configure(); err != nil {
		return err
	}
	return h.autoconfigure(true)
}

func (h *Host) configure() error {
	commands := []string{"link set lo up"}
	for _, c := range h.cables {
		commands = append(commands, "link set "+c.Card+" up")
	}
	for _, a := range h.addresses {
		commands = append(commands, a.command())
	}
	for _, route := range h.routes {
		commands = append(commands, "route replace "+route)
	}
	return h.ip(commands...)
}

// AddAddresses gives the host the addresses that an administrator adds later in this layout.
func (h *Host) AddAddresses() (err error) {
	for _, a := range h.later {
		err = errors.Join(err, h.ip(a.command()))
	}
	h.addresses, h.later = append(h.addresses, h.later...), nil
	return err
}

// Halt turns the host's cards off and removes its addresses, as a loss of power does.
func (h *Host) Halt() error {
	var commands []string
	for _, c := range h.cables {
		commands = append(commands, "link set "+c.Card+" down", "addr flush dev "+c.Card)
	}
	for _, a := range h.addresses {
		commands = append(commands, "addr flush dev "+a.card+" scope global")
	}
	return errors.Join(h.ip(commands...), h.directCables("down"))
}

// Boot undoes Halt. The host gets its addresses in the opposite order, and those of IPv6 are still
// tentative.
func (h *Host) Boot() error {
	slices.Reverse(h.addresses)
	return errors.Join(h.configure(), h.directCables("up"), h.autoconfigure(false))
}

// directCables passes the state of the host's cards on to the hosts at their other ends.
func (h *Host) directCables(state string) (err error) {
	for _, c := range h.cables {
		if c.Peer != nil {
			err = errors.Join(err, c.set(state))
		}
	}
	return err
}

// ip runs ip with each list of arguments.
func (s space) ip(commands ...string) error {
	for _, command := range commands {
		if err := s.run(append([]string{"ip"}, strings.Fields(command)...)...); err != nil {
			return err
		}
	}
	return nil
}
