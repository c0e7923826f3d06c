package iscsi

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"pstorage/blockstore/block"
	"pstorage/target/forward/forwardpb"
	"pstorage/target/scsi"
)

// While a host is on standby for a target, each path has a unit of its own that stands for the
// volume (scsi.Owner). When the host's role changes, the sessions stay and get new paths.

// Relay sends a request to the owner of its target, which passes it to Server.ServeRelayed. After
// an error the request may have been executed, but it can no longer begin (ALUAwait).
type Relay func(context.Context, *forwardpb.Relayed) (*forwardpb.RelayReply, error)

// errNotRelayed means that the owner has not executed a request, and never will.
var errNotRelayed = errors.New("the active host did not accept the request")

// standIn is the device of a standby path, and its link to the owner.
type standIn struct {
	path     *path
	clearing atomic.Bool
}

// openStandby returns the unit of a standby path. An initiator that has used the LUN here gets it
// without the owner, so that a host which gives up a target can say so at once.
func (p *path) openStandby() (*unit, error) {
	in := &standIn{path: p}
	if _, used := p.knownDisk(); !used { // the owner has to accept the path
		if _, err := in.send(&forwardpb.Relayed{Kind: forwardpb.Relayed_LOAD_RECOGNITION}); err != nil {
			return nil, fmt.Errorf("LUN %d: %w", p.lun.Number, err)
		}
	}
	info := block.VolumeInfo{ID: p.lun.ID, Contents: p.lun.Contents}
	u := newUnit(p.sess.target.name, p.lun)
	u.dev, u.standIn, u.content, u.unclaimed, u.refs = in, in, contentOf(info), p.lun.TakenOver, 1
	u.lu = scsi.NewLU(in, info, scsi.Options{BlockSize: u.geometry.block, Owner: in.execute})
	close(u.opened)
	return u, nil
}

// send relays a request on behalf of the path.
func (in *standIn) send(r *forwardpb.Relayed) (*forwardpb.RelayReply, error) {
	s, l := in.path.sess, in.path.lun
	r.Target, r.Tag, r.Port, r.Account, r.Lun, r.File = s.target.name, uint32(s.tag), s.port, s.who.User, uint32(l.Number), l.Contents
	r.AccountId = s.who.AccountID
	reply, err := s.srv.cfg.Relay(s.srv.ctx, r)
	if reply.GetRefusal() != "" {
		err = fmt.Errorf("%w: %s", errNotRelayed, reply.Refusal)
	}
	return reply, err
}

// execute implements scsi.Owner.
func (in *standIn) execute(c scsi.Command) (_ scsi.Result, final bool) {
	r, err := in.send(&forwardpb.Relayed{Kind: forwardpb.Relayed_COMMAND, Cdb: c.CDB[:], Data: c.Out, MaxIn: uint32(c.InMax)})
	if err != nil {
		return scsi.Result{Status: scsi.Busy}, !errors.Is(err, errNotRelayed) || in.path.sess.stopping.Load()
	}
	return scsi.Result{Status: byte(r.Status), In: r.Data, InLen: int(r.Length),
		Key: byte(r.SenseKey), Code: uint16(r.SenseCode), Field: int(r.SenseField), InParameters: r.SenseInParameters}, true
}

// clear has the owner end all tasks of the logical unit, and with reset also reset it. It does not
// wait, and takes one request at a time.
func (in *standIn) clear(reset bool, done func(error)) {
	r := &forwardpb.Relayed{Kind: forwardpb.Relayed_CLEAR_TASKS}
	if reset {
		r.Kind = forwardpb.Relayed_RESET
	}
	if in.clearing.Swap(true) {
		done(errNotRelayed)
		return
	}
	go func() {
		_, err := in.send(r)
		in.clearing.Store(false)
		done(err)
	}()
}

// Size implements block.Device. It only raises unit attentions, since the owner reports the
// capacity.
func (in *standIn) Size() int64 {
	return in.path.sess.target.info.Load().Settings[in.path.lun.Number].Size
}

// Submit implements block.Device. A standby LU submits nothing.
func (in *standIn) Submit(batch []*block.Request) {
	for i, r := range batch {
		r.Err = block.ErrUnavailable
		r.Done.Complete(batch[i : i+1])
	}
}

// Extents implements block.Device.
func (in *standIn) Extents(context.Context, int64, int64, int) ([]block.Extent, error) {
	return nil, block.ErrUnavailable
}

// Close implements block.Device.
func (in *standIn) Close() error { return nil }

// role is whether a session's paths are on standby. Only the reader uses it after the login.
type role struct {
	standby bool
	// unproven: the paths have become active, and the initiator has not acknowledged a later status.
	unproven bool
	statSN   uint32 // the last one that was sent before
	// acknowledges: ExpStatSN has passed first, the value after the login.
	acknowledges bool
	first        uint32
}

// change notes the role of the session's new paths.
func (r *role) change(standby bool, statSN uint32) {
	if r.standby && !standby {
		r.unproven, r.statSN = true, statSN
	}
	r.standby = standby
}

// isStale reports whether a command may have been sent before the paths became active. Its
// initiator may have given it up since, and written newer data through another host (ALUAproof).
func (r *role) isStale(h header) bool {
	r.unproven = r.unproven && !snLess(r.statSN+1, h.u32(28))
	r.acknowledges = r.acknowledges || snLess(r.first, h.u32(28))
	return r.unproven
}

// refuseStale has the initiator repeat a stale command. One that ignores ExpStatSN would be refused
// forever, so it has to log in again.
func (s *session) refuseStale(t *task) {
	t.Refuse(scsi.Busy)
	if !s.role.acknowledges && !s.stopping.Load() {
		s.log.Warn("ending the session after a takeover, because its initiator does not advance ExpStatSN")
		s.stopGently()
	}
}

// standBy applies a description in which this host is on standby, and returns when the sessions
// have closed their active paths.
func (t *target) standBy(ctx context.Context) error {
	if t.refresh(ctx) != nil {
		t.each((*session).kill)
	}
	var active []*path
	t.each(func(x *session) {
		x.mu.Lock()
		defer x.mu.Unlock()
		for p := range x.unclosed {
			if !p.lun.Standby {
				active = append(active, p)
			}
		}
	})
	for _, p := range active {
		select {
		case <-p.closed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
