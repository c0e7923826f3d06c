package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"pstorage/admin/views"
	"pstorage/internal/nvmeterms"
	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/networks"
	"pstorage/meta/targetpb"
)

const (
	// DefaultTargetWait is a suitable TargetWait.Timeout.
	DefaultTargetWait = 30 * time.Second

	targetPollInterval = 200 * time.Millisecond
	// logoutDelay is how long it may take until the metadata servers know of a logout.
	logoutDelay = time.Second
	// targetFailureGrace is how long a target that is reported as failed may still take to start.
	targetFailureGrace = 5 * time.Second
)

// TargetWait says how an operation waits until a target has started or stopped.
type TargetWait struct {
	Timeout  time.Duration    // 0: no wait
	Progress func(iqn string) // called when a wait begins; may be nil
}

// ConnectedError is the cause of a refusal because initiators are logged in.
type ConnectedError struct {
	Target views.Target // with its sessions
	text   string
}

func (e *ConnectedError) Error() string { return e.text }

// StartTarget starts a target that is registered on this host.
func (c *Client) StartTarget(ctx context.Context, name string, wait TargetWait) (views.Target, error) {
	t, err := c.onTarget(name, func(iqn string, host Host) (*targetpb.Target, error) { return c.startTarget(ctx, iqn, host, wait) })
	if err != nil || t.Account != "" || len(t.Initiators) > 0 || len(t.LUNs) > 0 && !slices.ContainsFunc(t.LUNs, views.LUN.IsOpen) {
		return t, err
	}
	for _, p := range t.Portals {
		if ip, err := networks.IPOf(p.Address); err == nil && !ip.IsLoopback() {
			c.notify(Warning, nvmeterms.For(t.IQN, "any initiator that can reach %s can access the target's LUNs; restrict access with a CHAP "+
				"account or a list of initiators"), p.Address)
			break
		}
	}
	return t, nil
}

func (c *Client) startTarget(ctx context.Context, iqn string, host Host, wait TargetWait) (*targetpb.Target, error) {
	t, err := callTargets(ctx, c, "target "+iqn, targetpb.TargetsClient.StartTarget,
		&targetpb.StartTargetRequest{Name: iqn, Host: host.Name, HostId: host.ID, Boot: host.Boot})
	if err != nil {
		return nil, err
	}
	return c.awaitTarget(ctx, t, targetpb.Target_RUNNING, wait)
}

// StopTarget stops a target. Without force it fails with a *ConnectedError while initiators are
// logged in.
func (c *Client) StopTarget(ctx context.Context, name string, force bool, wait TargetWait) (views.Target, error) {
	return c.onTarget(name, func(iqn string, host Host) (*targetpb.Target, error) {
		if force {
			host = Host{} // with a host, the leader checks whether the target can move there
		}
		return c.stopTarget(ctx, iqn, host, force, wait)
	})
}

// stopTarget retries for a moment, since an initiator that has just logged out may still be listed.
func (c *Client) stopTarget(ctx context.Context, iqn string, host Host, force bool, wait TargetWait) (*targetpb.Target, error) {
	request := &targetpb.StopTargetRequest{Name: iqn, Host: host.Name, HostId: host.ID, Boot: host.Boot, Force: force}
	for began := time.Now(); ; {
		reply, err := callTargets(ctx, c, "target "+iqn, targetpb.TargetsClient.StopTarget, request)
		switch t := reply.GetTarget(); {
		case err != nil:
			return nil, err
		case !reply.GetConnected():
			return c.awaitTarget(ctx, t, targetpb.Target_STOPPED, wait)
		case time.Since(began) >= logoutDelay:
			text := fmt.Sprintf("cannot stop target %s: initiators are still connected; log them out, or force the stop", iqn)
			return nil, &Error{Refused, &ConnectedError{views.NewTarget(t, host.As(t)), text}}
		}
		if err := retry.Sleep(ctx, targetPollInterval); err != nil {
			return nil, c.explainNamed("target "+iqn, err)
		}
	}
}

// awaitTarget waits until a target has the wanted state. It does not wait for a target that has
// failed, although that retries by itself.
func (c *Client) awaitTarget(ctx context.Context, t *targetpb.Target, want targetpb.Target_Status, wait TargetWait) (_ *targetpb.Target, err error) {
	began := time.Now()
	if wait.Timeout > 0 && t.GetStatus() != want && wait.Progress != nil {
		wait.Progress(t.GetName())
	}
	for t.GetStatus() != want && time.Since(began) < wait.Timeout {
		if t.GetStatus() == targetpb.Target_FAILED && time.Since(began) >= targetFailureGrace {
			break
		}
		if err := retry.Sleep(ctx, targetPollInterval); err != nil {
			return nil, c.explainNamed("target "+t.GetName(), err)
		}
		if t, _, err = c.findTarget(ctx, "target", t.GetName(), false); err != nil {
			return nil, err
		}
	}
	if t.GetStatus() == want || wait.Timeout == 0 {
		return t, nil
	}
	reason := "the target daemon on host " + t.GetHost() + " has not started it; check that targetd is running there"
	if want == targetpb.Target_STOPPED {
		reason = "initiator commands are still in progress; the target will stop when they complete"
	}
	return nil, Errorf(Unavailable, "target %s is %s after %v: %s",
		t.GetName(), views.NewTarget(t, "").State, time.Since(began).Round(time.Second), cmp.Or(t.GetFailure(), reason))
}

// awaitEnforced waits until the target's host has applied the revision of t. done and risk say what
// has happened, and what is uncertain if the host does not confirm it.
func (c *Client) awaitEnforced(ctx context.Context, t *targetpb.Target, timeout time.Duration, done, risk string) (*targetpb.Target, error) {
	revision, name, deadline := t.GetRevision(), t.GetName(), time.Now().Add(timeout)
	for backoff := retry.NewBackoff(targetPollInterval/10, targetPollInterval); t.Enforced != nil && t.GetEnforced() < revision; {
		if !time.Now().Before(deadline) {
			return nil, Errorf(Unavailable, "target %s: %s, but host %s has not confirmed the change within %v, so %s; check that "+
				"targetd is running there", name, done, cmp.Or(t.GetHostName(), t.GetHost()), timeout, risk)
		}
		err := c.explainNamed("target "+name, retry.Sleep(ctx, backoff.NextBackOff()))
		if err == nil {
			t, _, err = c.findTarget(ctx, "target", name, true)
		}
		if err != nil {
			return nil, Errorf(Unavailable, "target %s: %s, but the change is not confirmed, so %s: %w", name, done, risk, err)
		}
	}
	return t, nil
}

// MoveTarget stops a target on its host, even if it is in use, and starts it on this one. The
// targets that share its addresses move with it. If it is interrupted, it can be called again, but
// those other targets may then have to be started.
func (c *Client) MoveTarget(ctx context.Context, name string, wait TargetWait) (views.Target, error) {
	return c.onTarget(name, func(iqn string, host Host) (*targetpb.Target, error) {
		t, _, err := c.findTarget(ctx, "target", iqn, false)
		if err == nil && len(t.GetPortals()) > 0 && t.Portals[0].GetHostId() != "" {
			t, err = moveSpanning(ctx, c, t, host)
		}
		var peers []string
		if err == nil && t.GetHost() != "" && !host.Has(t) {
			if peers, err = c.stopPeers(ctx, t, host, wait); err == nil {
				t, err = c.stopTarget(ctx, iqn, host, true, wait)
			}
		}
		if err == nil {
			_, err = c.registerTarget(ctx, t, host)
		}
		for _, peer := range peers { // after a failure, on the host that they were on
			_, failed := c.startTarget(ctx, peer, Host{}, TargetWait{})
			err = cmp.Or(err, failed)
		}
		if err != nil {
			return nil, err
		}
		return c.startTarget(ctx, iqn, host, wait)
	})
}

// moveSpanning has high availability move a running target that spans hosts, which keeps its
// sessions. It leaves other targets where they are.
func moveSpanning(ctx context.Context, c *Client, t *targetpb.Target, to Host) (*targetpb.Target, error) {
	if !slices.ContainsFunc(t.Portals, func(p *targetpb.Portal) bool { return p.GetHostId() == to.ID }) {
		return nil, Errorf(Refused, "target %s has no portal on this host; run the command on a host that has one", t.GetName())
	}
	if !t.GetEnabled() || to.Has(t) {
		return t, nil
	}
	moving, cancel := context.WithTimeout(ctx, DefaultMoveWait)
	defer cancel()
	if _, err := c.MoveResource(moving, fsm.TargetResource+t.GetName(), to.ID, false); err != nil && CodeOf(err) != NotFound {
		return nil, err
	}
	t, _, err := c.findTarget(ctx, "target", t.GetName(), false)
	return t, err
}

// stopPeers stops the running targets that share the addresses of t, and returns their names, even
// with an error.
func (c *Client) stopPeers(ctx context.Context, t *targetpb.Target, host Host, wait TargetWait) (names []string, err error) {
	if t.GetSharedAddress() == "" {
		return nil, nil
	}
	all, err := callTargets(ctx, c, "list targets", targetpb.TargetsClient.ListTargets, &targetpb.ListTargetsRequest{})
	var stopping []*targetpb.Target
	for _, peer := range all.GetTargets() {
		if err == nil && peer.GetSharedAddress() == t.GetSharedAddress() && peer.GetName() != t.GetName() && peer.GetEnabled() {
			names = append(names, peer.GetName())
			peer, err = c.stopTarget(ctx, peer.GetName(), host, true, TargetWait{})
			stopping = append(stopping, peer)
		}
	}
	for _, peer := range stopping {
		if err == nil {
			_, err = c.awaitTarget(ctx, peer, targetpb.Target_STOPPED, TargetWait{Timeout: wait.Timeout})
		}
	}
	return names, err
}

// RegisterTarget registers a target on this host, unless another host has it.
func (c *Client) RegisterTarget(ctx context.Context, name string) (views.Target, error) {
	return c.onTarget(name, func(iqn string, host Host) (*targetpb.Target, error) {
		t, _, err := c.findTarget(ctx, "target", iqn, false)
		if err != nil {
			return nil, err
		}
		if t.GetHost() != "" && !host.Has(t) {
			return nil, Errorf(Refused, "target %s is registered on host %s; unregister it there first, or move it, which "+
				"works even if that host is down", iqn, t.GetHost())
		}
		return c.registerTarget(ctx, t, host)
	})
}

// UnregisterTarget takes a stopped target off this host or, with force, off any host.
func (c *Client) UnregisterTarget(ctx context.Context, name string, force bool) (views.Target, error) {
	return c.onTarget(name, func(iqn string, host Host) (*targetpb.Target, error) {
		t, _, err := c.findTarget(ctx, "target", iqn, false)
		if err != nil {
			return nil, err
		}
		if t.GetHost() != "" && !host.Has(t) && !force {
			return nil, Errorf(Refused, "target %s is registered on host %s; unregister it there, or use --force", iqn, t.GetHost())
		}
		return c.registerTarget(ctx, t, Host{})
	})
}

func (c *Client) registerTarget(ctx context.Context, t *targetpb.Target, to Host) (*targetpb.Target, error) {
	return callTargets(ctx, c, "target "+t.GetName(), targetpb.TargetsClient.RegisterTarget,
		&targetpb.RegisterTargetRequest{Name: t.GetName(), Revision: t.GetRevision(), Host: to.Name, HostId: to.ID, Boot: to.Boot})
}
