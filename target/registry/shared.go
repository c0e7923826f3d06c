package registry

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"pstorage/target/internal/san"
)

// The methods for high availability take a selector: the name of one target, or an IP address,
// which selects all targets that have a portal there. While an address is admitted, the registry
// alone starts and stops its targets.

// sharedOpenTimeout is how long the targets of a shared address wait for each other's volumes.
const sharedOpenTimeout = 2 * time.Second

// selectors returns the selectors that match a target.
func selectors(info *san.Target) []string {
	all := []string{info.Name}
	for _, p := range info.Portals {
		if ip, _, err := net.SplitHostPort(p.Address); err == nil && !info.Spanning {
			all = append(all, ip)
		}
	}
	return all
}

func selects(selector string, info *san.Target) bool {
	return slices.Contains(selectors(info), strings.ToLower(selector))
}

// wanted returns the selected targets that should run. The caller holds Agent.mu.
func (a *Agent) wanted(selector string) (all []*description) {
	for _, d := range a.want {
		if selects(selector, &d.info) && !d.owner.elsewhere {
			all = append(all, d)
		}
	}
	return all
}

// selected returns the selected targets that are served or ending. The caller holds Agent.mu.
func (a *Agent) selected(selector string) (all []*servedTarget) {
	for _, e := range a.served {
		if selects(selector, &e.info) {
			all = append(all, e)
		}
	}
	return all
}

// openEach opens the volumes of several targets. It fails only if every target fails, and a slow
// volume delays the other targets by sharedOpenTimeout at most.
func (a *Agent) openEach(ctx context.Context, all []*description) error {
	if len(all) == 1 {
		return a.openAll(ctx, all[0])
	}
	limited, cancel := context.WithTimeout(ctx, sharedOpenTimeout)
	defer cancel()
	errs := make([]error, len(all))
	var group sync.WaitGroup
	for i, d := range all {
		group.Go(func() { errs[i] = a.openAll(limited, d) })
	}
	group.Wait()
	if limited.Err() != nil || slices.Contains(errs, nil) {
		return ctx.Err()
	}
	return errs[0]
}

// failure returns an error if no initiator can log in to any selected target. ready reports whether
// one can. The caller holds Agent.mu.
func (a *Agent) failure(selector string) (ready bool, err error) {
	pending := false
	for _, d := range a.wanted(selector) {
		switch e := a.served[d.info.Name]; {
		case d.err != nil:
			err = d.err
		case e == nil || e.ending || e.owner.elsewhere || e.bound == 0 && e.failure == "":
			pending = true
		case e.bound == 0:
			err = errors.New(e.failure)
		default:
			return true, nil
		}
	}
	if pending {
		return false, nil
	}
	return false, err
}
