package leader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/internal/reason"
	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/raft/requestid"
	"pstorage/meta/rules"
)

// errAttachedAgain means that another request has attached the host during its detachment.
var errAttachedAgain = reason.New(codes.FailedPrecondition, "ATTACHED_AGAIN", "was attached again before the detachment had completed")

// DetachVolume bars a host from a volume, and returns when none of its writes can take effect any
// more (R19).
func (l *Leader) DetachVolume(ctx context.Context, in *metapb.DetachVolumeRequest) (*metapb.VolumeAttachment, error) {
	if in.Force && in.Forget {
		return nil, Status(invalid("a host that is detached by force must stay barred; forget it after its clients have exited"))
	}
	f, host, err := l.volumeAndHost(in.Path, in.Host)
	if err == nil && recordOf(f, host) == nil {
		err = l.View(func(v *fsm.View) error { return checkAttachable(v, f, host, false) })
	}
	if err == nil && !in.Force {
		f, err = l.awaitUnused(ctx, f.ID, func(f *fsm.File, user hostKey) error {
			if fsm.IsHost(host, user.name, user.id) && recordOf(f, host).GetState() == fsmpb.Attachment_ATTACHED {
				return refusef("host %s has %s open; disconnect its clients or use --force", l.hosts.label(user), f.Path)
			}
			return nil
		})
	}
	if err == nil {
		f, err = l.detachHost(ctx, f, host, in.Force)
	}
	if err != nil {
		return nil, Status(err)
	}
	out := l.describeAttachment(f, recordOf(f, host))
	if in.Forget {
		_, err = l.setAttachment(ctx, f, inState(host, fsmpb.Attachment_DETACHED), true)
	}
	return out, Status(err)
}

func inState(host *fsmpb.Attachment, state fsmpb.Attachment_State) *fsmpb.Attachment {
	return &fsmpb.Attachment{Host: host.Host, HostId: host.HostId, Shown: host.Shown, State: state}
}

// detachHost begins a detachment, unless an earlier request has, and completes it.
func (l *Leader) detachHost(ctx context.Context, f *fsm.File, host *fsmpb.Attachment, force bool) (_ *fsm.File, err error) {
	old, next := recordOf(f, host), inState(host, fsmpb.Attachment_DETACHING)
	if force && requestid.IncomingTenant(ctx) == "" {
		next.AdminFence = true
	}
	if old.GetState() == fsmpb.Attachment_DETACHED {
		next.State = old.State
	}
	if old == nil || isAttached(old) || next.AdminFence && !old.AdminFence {
		if f, err = l.setAttachment(ctx, f, next, false); err != nil {
			return nil, err
		}
	}
	l.nudge(f)
	for backoff := retry.NewBackoff(recallLook/5, 10*recallLook); ; {
		switch a := recordOf(f, host); {
		case a.GetState() == fsmpb.Attachment_ATTACHED:
			return nil, fmt.Errorf("host %s %w", labelOf(host), errAttachedAgain)
		case a.State == fsmpb.Attachment_DETACHED:
			return f, l.Verify(ctx)
		case l.isFenced(f, a.Fenced):
			if done, err := l.setAttachment(ctx, f, inState(host, fsmpb.Attachment_DETACHED), false); !errors.Is(err, fsm.ErrConflict) {
				return done, err
			}
		default:
			l.fenceAbandoned(ctx, f)
		}
		if !retry.Wait(l.Done(), backoff.NextBackOff()) || ctx.Err() != nil {
			return nil, cmp.Or(ctx.Err(), ErrDeposed)
		}
		if f, err = l.currentState(f.ID); err != nil {
			return nil, err
		}
	}
}

// isFenced reports whether no write of a host that was detached at a revision can take effect. The
// chunk servers must refuse all earlier epochs (R19fence), and the holder must have stopped the
// host's forwarded requests (R19confirm). An expired lease proves neither: the clock of a paused
// virtual machine stands still.
func (l *Leader) isFenced(f *fsm.File, revision uint64) bool {
	h := f.Node.Holder
	switch {
	case l.LeftOut().Has(rules.R19fence) && l.LeaseOver(f.ID, f.Node):
		return true
	case h == nil:
		return f.Node.Clean || f.Node.Epoch == 0
	case h.Revoked || !f.Reconciled():
		return false
	}
	r := l.sharing.reportOf(f)
	return yields(h) || r.epoch != 0 && (r.confirmed == nil || *r.confirmed >= revision || l.LeftOut().Has(rules.R19confirm))
}

// fenceAbandoned takes over a volume whose lease has ended, unless recovery is at it already.
func (l *Leader) fenceAbandoned(ctx context.Context, f *fsm.File) {
	if !l.TakesOver() || f.Node.Holder != nil && !l.leases.over(f.ID, f.Node) {
		return
	}
	if err := l.TakeOver(ctx, f); err != nil && ctx.Err() == nil {
		l.log.Info("cannot fence a detached host yet", "path", f.Path, "error", err)
		_ = retry.Sleep(ctx, RenewEvery) // each attempt ends the volume's rebuilds
	}
}

// detachDead detaches the hosts, other than one, whose target daemons have stopped reporting.
func (l *Leader) detachDead(ctx context.Context, f *fsm.File, except *fsmpb.Attachment) error {
	began := time.Now()
	var hosts []*fsmpb.Attachment
	if err := l.View(func(v *fsm.View) error { hosts = l.possibleUsers(v, f); return nil }); err != nil {
		return err
	}
	for _, host := range hosts {
		if fsm.IsHost(host, except.Host, except.HostId) {
			continue
		}
		dead, err := l.isDead(ctx, host, began)
		if err == nil && dead {
			if f, err = l.currentState(f.ID); err == nil {
				_, err = l.detachHost(ctx, f, host, true)
			}
		}
		if err != nil {
			return err
		}
		if dead {
			l.Report(events.Event{Code: "volume-detached", Objects: []string{strings.TrimPrefix(f.Path, "/")},
				What: fmt.Sprintf("{was|were} forcibly detached from host %s, whose target daemon is not responding", labelOf(host))})
		}
	}
	return nil
}

// possibleUsers returns every host that is not fenced yet. That includes hosts without a record,
// because nothing shows whether they had the volume open when they stopped.
func (l *Leader) possibleUsers(v *fsm.View, f *fsm.File) []*fsmpb.Attachment {
	hosts := withHosts(slices.Clone(f.Node.Attachments.GetHosts()), l.knownHosts(v, f))
	return slices.DeleteFunc(hosts, func(a *fsmpb.Attachment) bool { return a.State == fsmpb.Attachment_DETACHED || a.Host == "" })
}

// isDead waits until a host's target daemon or a CSI daemon has reported after a moment, or all
// have been silent for as long as a lease lasts. A host that is being detached counts as dead.
func (l *Leader) isDead(ctx context.Context, host *fsmpb.Attachment, after time.Time) (bool, error) {
	for host.State == fsmpb.Attachment_ATTACHED {
		last := l.hosts.lastSeen(host)
		if csi := l.daemons.LastSeenCSI(host.HostId); csi.After(last) {
			last = csi
		}
		if last.After(after) {
			return false, nil
		}
		if time.Since(last) > LeaseTime && !l.leases.mayBeLive() {
			break
		}
		if err := retry.Sleep(ctx, recallLook); err != nil {
			return false, err
		}
	}
	return true, nil
}
