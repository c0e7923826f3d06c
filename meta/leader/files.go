package leader

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/loss"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/activity"
)

const (
	// maxHeld is the most files of one Renew.
	maxHeld = 16384
	// grantTries is how often a grant is repeated when the file has changed meanwhile.
	grantTries = 4
	// bumpWait is how long Open waits for chunk servers to learn that rebuilds have ended. Open would
	// be correct without it, but the new holder's first requests could be refused.
	bumpWait = 500 * time.Millisecond
)

// Open grants a client the lease on a file (R1). No other client may have a live lease, except an
// earlier process of the same client, or recovery, which gives way. The reply has the file's layers
// as they are at the grant's place in the log: a snapshot that was requested under an earlier epoch
// is either committed before that place, or refused.
func (l *Leader) Open(ctx context.Context, in *metapb.OpenRequest) (*metapb.OpenReply, error) {
	if isSuccessor(in.Client.GetId()) {
		return nil, Status(invalid("client ID %x is reserved for recovery", in.Client.Id))
	}
	out, err := l.open(ctx, in, func(f *fsm.File) error {
		recorded := func(v *fsm.View) error { return loss.CheckRecorded(v, f.ID) }
		if err := cmp.Or(notTrashed(f), l.packing.AdmitOpen(f.ID), l.View(recorded)); err != nil {
			return err
		}
		l.snapshots.AdmitOpen(ctx, f.Path)
		if err := l.checkPrimary(f); err != nil && len(in.Incoming) == 0 {
			return err
		}
		err := errors.Join(notCopying(f), l.admit(f, in))
		if err == nil && !in.ReadOnly { // a snapshot moves a small file to chunks, and its writer continues there
			err = l.opens.checkWriter(f, in.Client, errHeld)
		}
		newWriter := !in.ReadOnly && in.Since == nil
		if err == nil && (newWriter || f.Node.Flattening) && !bytes.Equal(f.Node.Holder.GetId(), in.Client.Id) {
			l.nudge(f) // the holder may be a command or a task, which gives way
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	// A recovery may have entered the log just before the grant. The unused lease then expires.
	if err := l.packing.AdmitOpen(out.File.Id); err != nil {
		return nil, Status(err)
	}
	return out, nil
}

// open grants the lease unless judge returns an error.
func (l *Leader) open(ctx context.Context, in *metapb.OpenRequest, judge func(*fsm.File) error) (*metapb.OpenReply, error) {
	if err := errors.Join(checkClient(in.Client), l.checkVerified()); err != nil {
		return nil, Status(err)
	}
	var g *fsm.Granted
	err := error(fsm.ErrConflict)
	for try := 0; try < grantTries && errors.Is(err, fsm.ErrConflict); try++ {
		g, err = l.grant(ctx, in, judge)
	}
	if errors.Is(err, errHeld) && in.Now {
		g, err = l.grantNow(ctx, in, judge)
	}
	if errors.Is(err, errHeld) && in.Forwards {
		err = l.route(in, err)
	}
	if errors.Is(err, errBarred) { // the detail tells it from a missing role
		err = detailed(codes.PermissionDenied, err, &metapb.HostName{Name: in.Client.Host})
	}
	if err != nil {
		return nil, Status(err)
	}
	if l.sessions.Paths.Pending(in.Client.Id) { // a new holder may have tried no server yet
		l.sessions.Paths.Report(in.Client, nil)
	}
	l.recovery.Interrupt(g.Ended)
	wait, cancel := context.WithTimeout(ctx, bumpWait)
	defer cancel()
	l.sessions.Publish(g.Ended).Wait(wait)
	out := &metapb.OpenReply{File: info(g.File), Epoch: g.File.Node.Epoch, DataEpoch: g.File.Node.DataEpoch, LeaseMs: LeaseTime.Milliseconds(),
		WasClean: g.WasClean}
	err = l.View(func(v *fsm.View) error { out.Servers = l.sessions.ForClient(l.servers(v)); return nil })
	return out, Status(err)
}

// grantNow asks the holder of a file to close it, if it has no users, and grants the lease then.
func (l *Leader) grantNow(ctx context.Context, in *metapb.OpenRequest, judge func(*fsm.File) error) (*fsm.Granted, error) {
	var f *fsm.File
	err := l.View(func(v *fsm.View) (err error) { f, err = toOpen(v, in); return err })
	if err != nil {
		return nil, err
	}
	l.recall(ctx, f)
	g, err := l.grant(ctx, in, judge)
	if errors.Is(err, errHeld) {
		err = fmt.Errorf("%w: %v", errInUse, err)
	}
	return g, err
}

// toOpen returns the file that a request is for.
func toOpen(v *fsm.View, in *metapb.OpenRequest) (*fsm.File, error) {
	if in.File != 0 {
		return v.File(in.File)
	}
	return v.Lookup(in.Path)
}

func (l *Leader) grant(ctx context.Context, in *metapb.OpenRequest, judge func(*fsm.File) error) (g *fsm.Granted, err error) {
	var f *fsm.File
	holder := &fsmpb.Holder{Id: in.Client.Id, Incarnation: in.Client.Incarnation, Host: in.Client.Host, HostId: in.Client.HostId,
		FollowsCopies: in.FollowsCopies, ChecksDeletion: in.ChecksDeletion, Lengths: in.SetsLength}
	c := &fsmpb.Grant{Holder: holder, Incoming: in.Incoming, KeepsPromise: in.KeepsPromise, ReadOnly: in.ReadOnly, Resumes: in.Resumes}
	if err := l.View(func(v *fsm.View) (err error) {
		f, err = toOpen(v, in)
		// A forwarding front end cannot record the initiators that it serves.
		c.Initiators = err == nil && in.Initiators && !isShared(v, f)
		return err
	}); err != nil {
		return nil, err
	}
	if f.Node.Directory {
		return nil, invalid("%s is a directory", f.Path)
	}
	if err := judge(f); err != nil {
		return nil, err
	}
	own, err := ownLease(f.Node.Holder, in.Client)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.Path, err)
	}
	if left := l.leases.beginGrant(f.ID, f.Node, own); left > 0 {
		return nil, fmt.Errorf("%s: %w (%s on %q) for at least another %v", f.Path, errHeld,
			activity.ClientName(f.Node.Holder.Id), f.Node.Holder.Host, left.Round(time.Millisecond))
	}
	defer func() { l.leases.endGrant(f.ID, err == nil) }()
	c.File, c.Epoch, c.Attachments = f.ID, f.Node.Epoch, f.Node.Attachments.GetRevision()
	return propose[*fsm.Granted](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_Grant{Grant: c}})
}

// ownLease tells whether a client can get the lease without waiting: the file has no holder; or
// recovery holds it, which gives way; or the holder is this process, or an earlier process of the
// client. That one has ended, since the client now has its lock file.
func ownLease(h *fsmpb.Holder, c *metapb.Client) (bool, error) {
	switch {
	case h == nil || yields(h):
		return true, nil
	case !bytes.Equal(h.Id, c.Id):
		return false, nil
	case h.Incarnation > c.Incarnation:
		return false, errOld
	}
	return true, nil
}

// Renew prolongs a client's leases (R1). They last from when the client sent the request. That is
// safe because this server still led at some moment after that, and a later leader grants no lease
// before LeaseTime has passed.
func (l *Leader) Renew(ctx context.Context, in *metapb.RenewRequest) (*metapb.RenewReply, error) {
	if err := errors.Join(checkClient(in.Client), l.checkVerified()); err != nil {
		return nil, Status(err)
	}
	if n := len(in.Held) + len(in.Forwarded); n > maxHeld {
		return nil, Status(invalid("cannot renew %d files at once; the maximum is %d", n, maxHeld))
	}
	if len(in.Forwarded) > 0 {
		return l.renewForwarding(in)
	}
	mine, _, err := l.holds(in)
	if err != nil {
		return nil, Status(err)
	}
	if len(mine) > 0 { // before the verification, because a drop may be on its way
		l.sessions.Paths.Report(in.Client, in.Unreachable)
	}
	if l.leases.renew(mine) { // a grant is under way; the client asks again before its lease ends
		return nil, Status(ErrNotYet)
	}
	if err := l.Verify(ctx); err != nil {
		return nil, Status(err)
	}
	_, out, err := l.holds(in)
	if err != nil {
		return nil, Status(err)
	}
	l.monitor.Clients.Renewed(in, out.Lost)
	l.writeCaches.note(in.Held, out)
	l.partlyReconciled.note(in.Held, out.Lost)
	l.sharing.noteRenewal(in, out)
	l.sessions.Regained(in.Regained, in.Client.Host)
	l.daemons.Waited(time.Duration(in.Io.GetLatencyUs()) * time.Microsecond)
	out.Protection = l.news(in)
	return out, nil
}

// holds finds out which of the files that a client names it really holds.
func (l *Leader) holds(in *metapb.RenewRequest) (mine []uint64, out *metapb.RenewReply, err error) {
	out = &metapb.RenewReply{LeaseMs: LeaseTime.Milliseconds(), CopyRate: l.Settings().RecoveryRate, RecordsPromises: true}
	err = l.View(func(v *fsm.View) error {
		evicted := l.evictions.of(v, in.Client.Id)
		for _, held := range in.Held {
			f, err := v.File(held.File)
			if err != nil && !errors.Is(err, fsm.ErrNotFound) {
				return err
			}
			if err != nil || !isHolder(f.Node, in.Client, held.Epoch) || evicted(f) ||
				held.Layer > f.Node.Layers[len(f.Node.Layers)-1] { // the last: a snapshot is lost (mds-recover)
				out.Lost = append(out.Lost, held.File)
				continue
			}
			if f.Node.Trash != nil {
				out.Lost = append(out.Lost, held.File)
				continue
			}
			if f.Node.Holder.Revoked {
				out.Lost, out.Revoked = append(out.Lost, held.File), append(out.Revoked, held.File)
				continue
			}
			mine = append(mine, held.File)
			out.Changed = append(out.Changed, info(f))
		}
		return nil
	})
	return mine, out, err
}

func isHolder(n *fsmpb.Node, c *metapb.Client, epoch uint64) bool {
	return n.Holder != nil && n.Epoch == epoch && n.Holder.Incarnation == c.Incarnation && bytes.Equal(n.Holder.Id, c.Id)
}

// Settled notes that the holder has fenced and reconciled the file (R5), and which lost blocks it
// has reported to its users (R9loss).
func (l *Leader) Settled(ctx context.Context, in *metapb.SettledRequest) (*metapb.SettledReply, error) {
	if err := checkClient(in.Client); err != nil {
		return nil, Status(err)
	}
	_, err := l.consensus.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_Reconciled{Reconciled: &fsmpb.Reconciled{
		File: in.File, Epoch: in.Epoch, Client: in.Client.Id, Heard: in.Heard}}})
	if err != nil {
		return nil, Status(err)
	}
	l.partlyReconciled.forget(in.File)
	l.recovery.Kick()
	return &metapb.SettledReply{}, nil
}

// CloseFile gives a lease back.
func (l *Leader) CloseFile(ctx context.Context, in *metapb.CloseFileRequest) (*metapb.CloseFileReply, error) {
	if err := checkClient(in.Client); err != nil {
		return nil, Status(err)
	}
	c := &fsmpb.CloseFile{File: in.File, Epoch: in.Epoch, Client: in.Client.Id, Clean: in.Clean, Unchanged: in.Unchanged}
	_, err := l.consensus.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_Close{Close: c}})
	if err != nil {
		return nil, Status(err)
	}
	l.monitor.Clients.Closed(in.File)
	return &metapb.CloseFileReply{}, nil
}
