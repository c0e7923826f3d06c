package registry

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"pstorage/target/internal/san"
)

// endpoint is an address with its protocol. Only the first of two protocols gets an address.
type endpoint struct {
	protocol protocol
	address  string
}

// listener accepts connections on an address of served targets.
type listener struct {
	net.Listener
	down atomic.Bool // it has stopped accepting
	once sync.Once
}

func (l *listener) close() {
	l.once.Do(func() { _ = l.Close() })
}

// listen opens listeners for the portals of the served targets, and closes those that no served
// target needs any more. It records which portals cannot be served.
func (a *Agent) listen() {
	wanted := a.portals()
	failures := map[endpoint]error{}
	for at, fixed := range wanted {
		if fixed && !a.cfg.Configured(at.address) {
			failures[at] = explain(at.address, syscall.EADDRNOTAVAIL)
			delete(wanted, at)
		}
	}
	for at, l := range a.listeners {
		if _, is := wanted[at]; !is || l.down.Load() || !a.cfg.Present(at.address) { // a listener does not notice that its address was removed
			l.close()
			delete(a.listeners, at)
		}
	}
	for at := range wanted {
		if a.listeners[at] == nil {
			if err := a.open(at); err != nil {
				failures[at] = explain(at.address, err)
			}
		}
	}
	if a.noteFailures(failures) {
		a.wakeUp()
	}
}

// portals returns the addresses on this host of all served targets that are not ending, and whether
// each is a fixed one.
func (a *Agent) portals() map[endpoint]bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	wanted := map[endpoint]bool{}
	for name, e := range a.served {
		if !e.ending {
			for _, p := range e.info.Portals {
				if at := (endpoint{protocolOf(name), p.Address}); !p.Remote {
					wanted[at] = wanted[at] || e.info.Spanning
				}
			}
		}
	}
	return wanted
}

func (a *Agent) open(at endpoint) error {
	inner, err := a.cfg.Listen(a.ctx, at.address)
	if err != nil {
		return err
	}
	l := &listener{Listener: inner}
	a.listeners[at] = l
	a.log.Info("listening", "protocol", string(at.protocol), "address", at.address)
	a.wg.Go(func() {
		err := a.serverFor(at.protocol).Serve(l)
		if !errors.Is(err, net.ErrClosed) && a.ctx.Err() == nil {
			a.log.Error("listener failed", "address", at.address, "error", err)
		}
		l.down.Store(true)
		a.wakeUp()
	})
	return nil
}

// noteFailures records for each served target which of its portals have a listener. changed reports
// whether that differs from before.
func (a *Agent) noteFailures(failures map[endpoint]error) (changed bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for name, e := range a.served {
		if e.ending {
			continue
		}
		var texts []string
		e.absent = nil
		local := slices.DeleteFunc(slices.Clone(e.info.Portals), func(p san.Portal) bool { return p.Remote })
		for _, p := range local {
			if err := failures[endpoint{protocolOf(name), p.Address}]; err != nil {
				texts = append(texts, err.Error())
				e.absent = append(e.absent, p.Address)
			}
		}
		failure, bound := strings.Join(slices.Compact(texts), "; "), len(local)-len(texts)
		if failure == e.failure && bound == e.bound {
			continue
		}
		a.tellChanged()
		if e.failure, e.bound, changed = failure, bound, true; failure != "" {
			a.log.Warn("cannot serve the target on all of its portals", "target", name, "error", failure)
		}
	}
	return changed
}

// explain tells an administrator what to do about an address.
func explain(address string, err error) error {
	host, _, _ := net.SplitHostPort(address)
	switch {
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("address %s is not configured on this host; add it to an interface or change the target's address", host)
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("address %s is in use on this host, by another process, by targetd --iscsi or by a target with the other protocol", address)
	}
	return fmt.Errorf("address %s: %w", address, err)
}
