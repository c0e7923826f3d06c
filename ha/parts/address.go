package parts

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"pstorage/ha/address"
	"pstorage/ha/agent"
	"pstorage/internal/retry"
)

// tickles are the times after which the clients of the node before are reset. A frame may be lost,
// and a client answers only one of them within half a second.
var tickles = []time.Duration{0, 600 * time.Millisecond, 1400 * time.Millisecond}

// sharedAddress is an address that at least one resource uses. Host.mu guards users.
type sharedAddress struct {
	host  *Host
	place address.Place
	users int

	mu   sync.Mutex
	held *address.Held // nil: it is not held now, or is the host's own
	own  bool          // the host has the address by itself
}

// addressPart is an address of one resource. If the resource has another on a working network, it
// is served without this one until its network returns.
type addressPart struct {
	shared  *sharedAddress
	clients []address.Connection
	using   bool
	probe   bool            // it is not known yet that no other machine has the address
	all     []address.Place // the resource's addresses
	absent  error           // why the resource is served without it; nil: it is not
}

func (h *Host) newAddress(of agent.Context, text string) (agent.Part, error) {
	if h.Network == nil {
		return nil, errors.New("targetd lacks the privileges to add addresses on this host")
	}
	place, err := address.ParsePlace(text)
	if err != nil {
		return nil, err
	}
	p := &addressPart{shared: h.share(place), probe: slices.Contains(of.Probe, place.IP.String())}
	for _, text := range of.Clients {
		if c, err := address.ParseConnection(text); err == nil && c.Local.Addr() == place.IP {
			p.clients = append(p.clients, c)
		}
	}
	for _, text := range of.Addresses {
		if other, err := address.ParsePlace(text); err == nil { // otherwise its own part fails
			p.all = append(p.all, other)
		}
	}
	return p, nil
}

// share returns the address that all resources of the node share.
func (h *Host) share(place address.Place) *sharedAddress {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.addresses == nil {
		h.addresses = map[string]*sharedAddress{}
	}
	key := place.IP.String()
	if s := h.addresses[key]; s == nil || s.users == 0 && s.place != place {
		h.addresses[key] = &sharedAddress{host: h, place: place}
	}
	return h.addresses[key]
}

// Start implements agent.Part.
func (p *addressPart) Start(ctx context.Context) error { return p.excuse(p.add(ctx)) }

// excuse records the outcome of an attempt to have the address. It returns the error unless the
// resource can do without the address. One that was absent does not stop the others when its
// network returns, even if it then turns out to be in use.
func (p *addressPart) excuse(err error) error {
	if err != nil && p.absent == nil && !p.lacksOnlyItsNetwork() {
		return err
	}
	p.absent = err
	return nil
}

// lacksOnlyItsNetwork reports whether the host has no link to this address's network, but one to
// that of another address of the resource.
func (p *addressPart) lacksOnlyItsNetwork() bool {
	links, err := p.shared.host.Network.Links()
	if err != nil {
		return false
	}
	hasLink := func(place address.Place) bool {
		_, err := place.On(links)
		return err == nil || errors.Is(err, address.ErrSeveral)
	}
	return !hasLink(p.shared.place) && slices.ContainsFunc(p.all, hasLink)
}

// add gives the address to the host, unless it has it.
func (p *addressPart) add(ctx context.Context) error {
	if p.probe {
		if err := p.shared.probe(ctx); err != nil {
			return err
		}
		p.probe = false
	}
	if err := p.shared.awaitRight(ctx); err != nil {
		return err
	}
	begun, err := p.shared.hold(ctx)
	if err != nil {
		return err
	}
	p.use(true)
	if begun {
		go p.reset()
	}
	return nil
}

// Check implements agent.Checker. It adds the address if the host lacks it.
func (p *addressPart) Check(ctx context.Context) error {
	if p.shared.host.Left() >= address.MinRight { // otherwise the lease is renewed, or the resource suspended, in a moment
		err := p.add(ctx)
		if err == nil {
			err = p.shared.failure()
		}
		if err := p.excuse(err); err != nil {
			return err
		}
	}
	if p.absent != nil {
		return agent.Impaired{Err: p.absent}
	}
	return nil
}

// failure returns why the kernel has not accepted the last refresh of the address.
func (s *sharedAddress) failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held == nil {
		return nil
	}
	return s.held.Err()
}

// probe fails if another machine has the address.
func (s *sharedAddress) probe(ctx context.Context) error {
	links, err := s.host.Network.Links()
	if err != nil {
		return err
	}
	on, err := s.place.On(links)
	if err != nil || on.Owns(s.place.IP) {
		return err
	}
	return s.host.Network.Probe(ctx, s.place.IP, on, links)
}

// rightPoll is how often awaitRight checks.
const rightPoll = 20 * time.Millisecond

// awaitRight waits for the next renewal of a lease that is too short for the kernel.
func (s *sharedAddress) awaitRight(ctx context.Context) error {
	for left := s.host.Left(); left > 0 && left < address.MinRight+rightPoll; left = s.host.Left() {
		if err := retry.Sleep(ctx, rightPoll); err != nil {
			return err
		}
	}
	return nil
}

// hold gives the address to the host, unless it has it. begun reports whether it had not.
func (s *sharedAddress) hold(ctx context.Context) (begun bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return false, err
	}
	if s.held != nil {
		select {
		case <-s.held.Done(): // it was lost
			s.held = nil
		default:
			return false, nil
		}
	}
	links, err := s.host.Network.Links()
	if err != nil {
		return false, err
	}
	on, err := s.place.On(links)
	if err != nil {
		return false, err
	}
	held, err := s.host.Network.Hold(s.place, on, s.host.Left)
	if s.own = errors.Is(err, address.ErrForeign); s.own {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	s.held = held
	return true, nil
}

// reset has the clients of the node before log in again at once.
func (p *addressPart) reset() {
	began := time.Now()
	for _, after := range tickles {
		time.Sleep(time.Until(began.Add(after)))
		if p.shared.host.Left() <= 0 {
			return
		}
		network := p.shared.host.Network
		if err := errors.Join(network.Reroute(p.shared.place.IP), network.Tickle(p.clients)); err != nil {
			p.shared.host.Logger.Info("cannot reset all client connections", "address", p.shared.place.IP, "error", err)
		}
	}
}

// use counts the resources that use the address, and returns how many there are.
func (p *addressPart) use(using bool) int {
	h := p.shared.host
	h.mu.Lock()
	defer h.mu.Unlock()
	if using != p.using {
		p.using = using
		if using {
			p.shared.users++
		} else {
			p.shared.users--
		}
	}
	return p.shared.users
}

// Stop implements agent.Part.
func (p *addressPart) Stop(context.Context, bool) error {
	if p.use(false) > 0 {
		return nil
	}
	s := p.shared
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.host.Network.ResetLocalClients(s.place.IP)
	if s.held == nil {
		return s.host.Network.Withdraw(s.place.IP)
	}
	if err := s.held.Release(); err != nil {
		return err
	}
	s.held = nil
	return nil
}

// Suspend implements agent.Part.
func (p *addressPart) Suspend() {
	s := p.shared
	go func() { // Start may be at it; the address goes away by itself too, as no time is left
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.held != nil {
			s.held.Drop()
		}
	}()
}

// Clients implements agent.Connected.
func (p *addressPart) Clients() (all []string) {
	connections, err := p.shared.host.Network.Connections(p.shared.place.IP)
	if err != nil {
		return nil
	}
	for _, c := range connections {
		all = append(all, c.String())
	}
	return all
}
