package address

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/meta/rules"
)

const (
	// refreshInterval is how often the kernel is given an address again.
	refreshInterval = 500 * time.Millisecond
	// removedWithin is how much longer than the right to it an address may stay on an interface if
	// this process hangs. Nobody else may use it so soon: the leading metadata server waits for
	// half a second longer than the node's lease lasts here (leader.NodeLease, NodeHold).
	removedWithin = 500 * time.Millisecond
	// kernelSlack is how late the kernel removes an address at most. It checks lifetimes at least a
	// second apart (ADDRCONF_TIMER_FUZZ_MAX in check_lifetime and addrconf_verify_rtnl), so a check
	// just before the expiry puts the next one off by that much. The rest is for its timer wheel.
	kernelSlack = 1250 * time.Millisecond
	// MinRight is how long the right to an address must still last for the kernel to get it.
	MinRight = time.Second + kernelSlack - removedWithin
	// refreshMargin is how early a refresh is made that has to come before a certain moment.
	refreshMargin = 50 * time.Millisecond
	// locateInterval is how often it is checked that an address is on the right interface.
	locateInterval = 5 * time.Second
	// longestLifetime is for how many seconds the kernel gets an address at most.
	longestLifetime = 5
	// defendInterval is the least time between two announcements that answer those of another host.
	defendInterval = time.Second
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
	// Locate returns the present Index and Subnet: a restart of the network creates interfaces
	// again, or moves their subnets to others. nil: they never change.
	Locate func() (index int, subnet netip.Prefix, err error)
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
	done    chan struct{}         // closed when the address is gone
	err     error                 // set before done is closed
	failure atomic.Pointer[error] // of the last refresh

	// used by one goroutine at a time
	mac       net.HardwareAddr // as last announced
	up        bool
	began     time.Time // when the present series of announcements began
	announced time.Time
	expires   time.Time // of the lifetime that the kernel has
	located   time.Time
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
	h.located = time.Now()
	if err := h.refresh(); err != nil {
		_ = h.remove()
		return err
	}
	go h.keep()
	return nil
}

// Done is closed when the address was removed: after Release, or when the right to it had ended.
func (h *Held) Done() <-chan struct{} { return h.done }

// Err returns why the last attempt to give the address to its interface has failed; nil: it has
// not.
func (h *Held) Err() error {
	if err := h.failure.Load(); err != nil {
		return *err
	}
	return nil
}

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
	timer := time.NewTimer(untilRefresh(h.cfg.Left()))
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
			h.cfg.Logger.Warn("releasing the address because this host's lease on it has ended", "address", h.cfg.IP)
			h.err = h.remove()
			return
		}
		if h.worthRefreshing() {
			h.maintain()
		}
		timer.Reset(untilRefresh(h.cfg.Left()))
	}
}

// worthRefreshing reports false if a refresh would shorten the address's lifetime, or cannot give
// it any. Then the kernel removes it in time, unless the right is renewed before.
func (h *Held) worthRefreshing() bool {
	seconds := lifetime(h.cfg.Left())
	return seconds > 0 && time.Until(h.expires) <= time.Duration(seconds)*time.Second
}

// untilRefresh returns the time until the next refresh. Lifetimes are whole seconds, so the address
// lasts longest if it is refreshed just before its lifetime would be rounded down by another one.
func untilRefresh(left time.Duration) time.Duration {
	switch seconds := lifetime(left); seconds {
	case 0:
		return max(0, min(refreshMargin, left))
	case 1: // a renewal allows a longer one only for a moment
		return 2 * refreshMargin
	case longestLifetime:
		return refreshInterval
	}
	if spare := (left - MinRight) % time.Second; spare > 2*refreshMargin {
		return min(refreshInterval, spare-refreshMargin)
	}
	return refreshInterval
}

// maintain refreshes the address, on the interface where it belongs now.
func (h *Held) maintain() {
	if time.Since(h.located) >= locateInterval {
		h.relocate()
	}
	err := h.refresh()
	if err != nil && h.relocate() {
		err = h.refresh()
	}
	if err != nil && h.Err() == nil {
		h.cfg.Logger.Warn("cannot refresh the address", "address", h.cfg.IP, "error", err)
	}
	if errors.Is(err, errNotAnnounced) { // the interface has it, and the announcement is repeated
		err = nil
	}
	h.failure.Store(&err)
}

// relocate reports whether the address belongs on another interface now, and prepares for that.
func (h *Held) relocate() bool {
	if h.located = time.Now(); h.cfg.Locate == nil {
		return false
	}
	index, subnet, err := h.cfg.Locate()
	if err != nil || index == h.cfg.Index && subnet == h.cfg.Subnet {
		return false
	}
	_ = h.remove() // otherwise it expires
	h.cfg.Logger.Info("moving the address to another interface", "address", h.cfg.IP, "interface", index)
	h.cfg.Index, h.cfg.Subnet, h.up = index, subnet, false // it is announced again
	return true
}

var errNotAnnounced = errors.New("cannot announce the address")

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
	began := time.Now()
	if err := h.cfg.Kernel.Set(h.cfg.Index, h.cfg.IP, h.cfg.Subnet, seconds); err != nil {
		return err
	}
	h.expires = began.Add(time.Duration(seconds) * time.Second)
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
	return min(longestLifetime, int(max(0, left+removedWithin-kernelSlack)/time.Second))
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
			return fmt.Errorf("%w %s: %w", errNotAnnounced, h.cfg.IP, err)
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
	if bytes.Equal(c.mac, h.mac) || now.Sub(h.announced) < defendInterval || h.cfg.Left() <= 0 || now.After(h.expires) {
		return
	}
	h.cfg.Logger.Warn("another host claims an address of this host", "address", h.cfg.IP, "mac", c.mac)
	if err := h.announce(now); err != nil {
		h.cfg.Logger.Warn("cannot defend the address", "address", h.cfg.IP, "error", err)
	}
}
