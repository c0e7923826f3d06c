package address

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"pstorage/meta/rules"
)

const (
	// refreshEvery is how often the kernel is given an address again.
	refreshEvery = 500 * time.Millisecond
	// removedWithin is how much longer than the right to it an address may stay on an interface if
	// this process hangs. Nobody else may use it so soon: the leading metadata server waits for
	// half a second longer than the node's lease lasts here (leader.NodeLease, NodeHold).
	removedWithin = 500 * time.Millisecond
	// kernelSlack is how late the kernel removes an address at most (ADDRCONF_TIMER_FUZZ is lower
	// on an idle machine: 50 ms were measured).
	kernelSlack = 100 * time.Millisecond
	// longestLifetime is for how many seconds the kernel gets an address at most.
	longestLifetime = 5
	// defendEvery is the least time between two announcements that answer those of another host.
	defendEvery = time.Second
)

// Kernel is what a Held needs of the host's network. Interfaces are named by their index.
type Kernel interface {
	// Link describes an interface, without its subnets.
	Link(index int) (Link, error)
	// Set gives an address to an interface, or gives it the address for longer. If subnet is valid,
	// the host reaches it by this interface too.
	Set(index int, ip netip.Addr, subnet netip.Prefix, seconds int) error
	// Unset removes an address, if the interface still has it.
	Unset(index int, ip netip.Addr, subnet netip.Prefix) error
	// Send sends an Ethernet frame.
	Send(index int, frame []byte) error
}

// Config of a Held.
type Config struct {
	Kernel Kernel
	IP     netip.Addr
	Subnet netip.Prefix // to which the interface has no other address; not valid: none
	Index  int          // of the interface
	// Left returns how long this host still has the right to the address.
	Left   func() time.Duration
	Logger *slog.Logger
	// LeftOut are the safety rules that a test switches off.
	LeftOut rules.Set
}

// Held is an address that this host has.
type Held struct {
	cfg     Config
	forget  func()
	claims  chan claim
	release chan struct{}
	once    sync.Once
	done    chan struct{} // closed when the address is gone
	err     error         // set before done is closed

	// used by one goroutine at a time
	mac       net.HardwareAddr // as last announced
	up        bool
	began     time.Time // when the present series of announcements began
	announced time.Time
}

// Hold holds an address in any kernel. Network.Hold does so in this host's, and defends it too.
func Hold(cfg Config) (*Held, error) {
	h := newHeld(cfg)
	if err := h.hold(); err != nil {
		return nil, err
	}
	return h, nil
}

func newHeld(cfg Config) *Held {
	return &Held{cfg: cfg, forget: func() {}, claims: make(chan claim, 1), release: make(chan struct{}), done: make(chan struct{})}
}

// hold gives the address to an interface, announces it, and goes on with both until Release, or
// until no time is left.
func (h *Held) hold() error {
	if err := h.refresh(); err != nil {
		_ = h.remove()
		return err
	}
	go h.keep()
	return nil
}

// Done is closed when the address was removed: after Release, or when the right to it had ended.
func (h *Held) Done() <-chan struct{} { return h.done }

// Release removes the address. Connections to it are not told anything. The address is gone when
// Release returns without an error.
func (h *Held) Release() error {
	h.Drop()
	<-h.done
	return h.err
}

// Drop is Release without waiting.
func (h *Held) Drop() { h.once.Do(func() { close(h.release) }) }

func (h *Held) keep() {
	defer close(h.done)
	defer h.forget()
	timer := time.NewTimer(refreshEvery)
	defer timer.Stop()
	for {
		select {
		case <-h.release:
			h.err = h.remove()
			return
		case c := <-h.claims:
			h.defend(c)
			continue
		case <-timer.C:
		}
		if h.cfg.Left() <= 0 {
			h.cfg.Logger.Warn("an address is given up: this host has lost the right to it", "address", h.cfg.IP)
			h.err = h.remove()
			return
		}
		if lifetime(h.cfg.Left()) == 0 { // the kernel removes it in time, unless the right lasts longer by then
			timer.Reset(refreshEvery / 10)
			continue
		}
		if err := h.refresh(); err != nil {
			h.cfg.Logger.Warn("an address is not refreshed", "address", h.cfg.IP, "error", err)
		}
		timer.Reset(max(0, min(refreshEvery, h.cfg.Left())))
	}
}

// refresh has the kernel keep the address for as long as the right to it lasts, and announces it
// when that is due. The process may be stopped at any moment, and go on long after the right has
// ended. So it checks afterwards whether it still had it.
func (h *Held) refresh() error {
	link, err := h.cfg.Kernel.Link(h.cfg.Index)
	if err != nil {
		return err
	}
	seconds := lifetime(h.cfg.Left())
	if seconds <= 0 {
		return fmt.Errorf("address %s: %w", h.cfg.IP, ErrNoRight)
	}
	if h.cfg.LeftOut.Has(rules.R17lifetime) {
		seconds = longestLifetime
	}
	if err := h.cfg.Kernel.Set(h.cfg.Index, h.cfg.IP, h.cfg.Subnet, seconds); err != nil {
		return err
	}
	if h.cfg.Left() <= 0 {
		_ = h.remove()
		return fmt.Errorf("address %s: %w", h.cfg.IP, ErrNoRight)
	}
	return h.announceIfDue(link)
}

func (h *Held) remove() error { return h.cfg.Kernel.Unset(h.cfg.Index, h.cfg.IP, h.cfg.Subnet) }

// lifetime returns for how many seconds the kernel gets an address: as long as the right to it
// lasts and the time allowed after it, rounded down.
func lifetime(left time.Duration) int {
	if left <= 0 {
		return 0
	}
	return min(longestLifetime, int((left+removedWithin-kernelSlack)/time.Second))
}

// announceIfDue announces the address if it is time to, or if the neighbours may have missed it:
// the interface has got another MAC address, as a bond may, or its link is back.
func (h *Held) announceIfDue(link Link) error {
	now := time.Now()
	if !bytes.Equal(link.MAC, h.mac) || link.Up && !h.up {
		h.began, h.announced = now, time.Time{}
	}
	h.mac, h.up = link.MAC, link.Up
	if len(link.MAC) == 0 || !link.Up || !h.announced.IsZero() && now.Sub(h.announced) < pause(h.cfg.IP, h.announced.Sub(h.began)) {
		return nil
	}
	return h.announce(now)
}

func (h *Held) announce(now time.Time) error {
	h.announced = now
	for _, frame := range announcement(h.cfg.IP, h.mac) {
		if h.cfg.Left() <= 0 {
			return fmt.Errorf("address %s: %w", h.cfg.IP, ErrNoRight)
		}
		if err := h.cfg.Kernel.Send(h.cfg.Index, frame); err != nil {
			return fmt.Errorf("announce %s: %w", h.cfg.IP, err)
		}
	}
	return nil
}

// pause returns the time from an announcement to the next one. age is how long after the first one
// it was. Announcements go on as long as the address is held, for neighbours that were cut off
// meanwhile. For IPv6 three follow each other quickly (RFC 4861, 7.2.6).
func pause(ip netip.Addr, age time.Duration) time.Duration {
	switch {
	case age < 2*time.Second:
		return time.Second
	case ip.Is4() && age < time.Minute:
		return 5 * time.Second
	}
	return 30 * time.Second
}

// defend answers another host that says it has the address: that one was stopped, or cut off, and
// does not know yet that it has lost it.
func (h *Held) defend(c claim) {
	now := time.Now()
	if bytes.Equal(c.mac, h.mac) || now.Sub(h.announced) < defendEvery || h.cfg.Left() <= 0 {
		return
	}
	h.cfg.Logger.Warn("another host says that it has an address of this one", "address", h.cfg.IP, "mac", c.mac)
	if err := h.announce(now); err != nil {
		h.cfg.Logger.Warn("an address is not defended", "address", h.cfg.IP, "error", err)
	}
}
