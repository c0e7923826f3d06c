package iscsi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/claim"
	"pstorage/internal/retry"
	"pstorage/target/scsi"
)

// An initiator does not identify its disks again when it reconnects, so each LUN is protected by
// two claims (package claim): that of the initiator port, from its first command, and that of the
// initiator name, from its first write. The second recognizes initiators that change their port.
//
// Unlike an NBD client, an initiator can show that it is not reconnecting: it begins with an
// INQUIRY in a session that neither continues an earlier one nor has used the old disk. Its claims
// are then replaced, so that a host which has crashed needs no administrator.

// claimTimeout is how long the reader waits for a claim to be stored, or removed. Until it is
// stored, commands get BUSY.
const claimTimeout = 2 * time.Second

// content tells apart the disks that have the same LUN one after the other: by the volume, and by
// its state, which a rollback changes.
type content struct {
	volume [16]byte
	state  uint64
}

func contentOf(info block.VolumeInfo) content { return content{info.ID, info.Contents} }

func (c content) data() string { return claim.Data(c.volume, c.state) }

// lunClaims are the claims of a path. Only queued changes modify the uses.
type lunClaims struct {
	port, name *claim.Use
	suspicion  suspicion
	admitted   atomic.Bool // the initiator has shown that it means the present disk
}

func (c *lunClaims) isSuspected() bool { return c.suspicion != unsuspected && !c.admitted.Load() }

// sessionClaims is guarded by session.mu.
type sessionClaims struct {
	known map[int]content // by LUN, the disk that the session has used
	all   []*lunClaims    // that have not ended
	saved chan struct{}   // closed when all queued changes are done; nil: there was none
}

// claimName returns the claim.Claim.Name of a LUN.
func (s *Server) claimName(target string, l LUN) string {
	if _, automatic := s.cfg.Targets.(*volumeTargets); automatic {
		return claim.Automatic(l.Volume)
	}
	return claim.LUN(target, uint32(l.Number))
}

// knownDisk returns the disk that the session has used by the path's LUN.
func (p *path) knownDisk() (c content, used bool) {
	p.sess.mu.Lock()
	defer p.sess.mu.Unlock()
	c, used = p.sess.claims.known[p.lun.Number]
	return c, used
}

// findClaims looks up the initiator's claims. A standby path to a disk that the session has used
// needs none, so that a host which gives up a target can say so at once.
func (p *path) findClaims(u *unit) (c *lunClaims, err error) {
	s := p.sess
	if known, used := p.knownDisk(); used && known == u.content && p.lun.Standby {
		return nil, nil
	}
	c = &lunClaims{}
	wanted := claim.Claim{Name: s.srv.claimName(s.target.name, p.lun), Client: s.claimant, Data: u.content.data()}
	if c.port, err = s.srv.claims.Open(p.ctx, wanted, nil); err == nil {
		wanted.Client = claim.Initiator(s.claimant)
		if c.name, err = s.srv.claims.Open(p.ctx, wanted, nil); err != nil {
			err = errors.Join(err, c.port.End(p.ctx, false))
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot check whether the initiator is reconnecting to volume %s: %w", p.lun.Volume, err)
	}
	c.suspicion = p.suspect(u, c)
	c.port.Own()
	if c.port.Found != "" && c.port.Found == c.name.Found && !p.lun.Standby { // the writer has reconnected
		c.name.Own()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.claims.all = append(s.claims.all, c)
	return c, nil
}

// claimantOf returns the claim.Claim.Client of a port. No host of a spanning target sees all
// sessions of a port, so each portal group has its own claim.
func claimantOf(info *TargetInfo, port string, tag uint16) string {
	if info.Spanning && tag > 1 {
		return fmt.Sprintf("%s,t,%d", port, tag)
	}
	return port
}

// suspicion is the evidence that an initiator means another disk than a path leads to.
type suspicion uint8

const (
	unsuspected    suspicion = iota
	nameIsStale              // another port of the initiator has written to the old disk
	portIsStale              // the port has used the old disk, but may have been restarted
	resumesBlindly           // it continues a session that cannot have used the present data
	holdsOldDisk             // it has used the old disk in this session, or in the one that it continues
)

func (p *path) suspect(u *unit, c *lunClaims) suspicion {
	known, used := p.knownDisk()
	switch {
	case used && known != u.content, c.port.IsStale() && (used || p.sess.resumed):
		return holdsOldDisk
	case c.port.IsStale():
		return portIsStale
	case used, c.port.Found != "":
	case u.unclaimed && p.sess.resumed: // its claim is in another cluster, or an older front end has left none
		return resumesBlindly
	case c.name.IsStale():
		return nameIsStale
	}
	return unsuspected
}

// isUnblocked reports whether the path's initiator may identify its volume without a new login.
func (p *path) isUnblocked() bool {
	info := p.sess.target.info.Load()
	return slices.Contains(info.Settings[p.lun.Number].Unblocked, p.sess.who.Name) &&
		slices.ContainsFunc(info.LUNs, func(l LUN) bool { return l.Number == p.lun.Number && l.Contents == p.lun.Contents })
}

// isBlocked reports whether the initiator cannot find the path's volume, even with a rescan.
func (p *path) isBlocked() bool { return p.replaced.Load() && !p.isUnblocked() }

// admits reports whether a command is meant for the volume that the path leads to. REPORT LUNS
// decides nothing, because it is not about one LUN. Only the reader calls it.
func (p *path) admits(at *openLUN, cdb []byte) bool {
	if p.replaced.Load() && scsi.Probes(cdb) && p.isUnblocked() {
		p.met = false
		p.replaced.Store(false)
	}
	if p.met || scsi.ReportsLUNs(cdb) {
		return !p.replaced.Load()
	}
	suspicion := unsuspected
	if at.claims != nil {
		suspicion = at.claims.suspicion
	}
	switch probes := p.probed || scsi.Probes(cdb); {
	case suspicion == unsuspected, probes && (suspicion != holdsOldDisk || p.isUnblocked()):
		p.accept(at, probes)
	case suspicion == nameIsStale && !scsi.IsIO(cdb): // a new client may test the LUN before its INQUIRY
	default:
		p.refuse(at.claims, suspicion, scsi.Writes(cdb))
	}
	return !p.replaced.Load()
}

func (p *path) accept(at *openLUN, probes bool) {
	s, c := p.sess, at.claims
	p.met = true
	s.mu.Lock()
	s.claims.known[p.lun.Number] = at.unit.content
	s.mu.Unlock()
	if c == nil {
		return
	}
	c.admitted.Store(true)
	p.saveClaim(func(ctx context.Context) error {
		err := c.port.Replace(ctx)
		if err == nil && probes && c.name.IsStale() && !p.lun.Standby { // it may reconnect before it writes
			err = c.name.Replace(ctx)
		}
		return err
	})
}

func (p *path) refuse(c *lunClaims, why suspicion, writes bool) {
	p.met, p.probed = true, false
	p.replaced.Store(true)
	p.sess.log.Warn("LUN now maps to a different volume; the initiator gets errors until it logs out and in again",
		"lun", p.lun.Number, "volume", p.lun.Volume)
	if p.isUnblocked() {
		return
	}
	p.saveClaim(func(ctx context.Context) error {
		if why != nameIsStale {
			return c.port.Refuse(ctx)
		}
		if writes { // it is no backup that only has the writer's name
			c.name.Own()
		}
		return c.name.Refuse(ctx)
	})
}

// isClaimed reports whether the claims that an admitted command needs are stored. Only the reader
// calls it.
func (p *path) isClaimed(at *openLUN, cdb []byte) bool {
	if !p.wrote && p.met && scsi.Writes(cdb) {
		if p.wrote = true; !p.lun.ReadOnly && !p.lun.Standby {
			p.saveClaim(func(ctx context.Context) error {
				at.claims.name.Own()
				return at.claims.name.Replace(ctx)
			})
		}
	}
	if p.saving == nil || scsi.Probes(cdb) {
		return true
	}
	if !p.awaited {
		p.awaited = true
		retry.Wait(p.saving, claimTimeout)
	}
	select {
	case <-p.saving:
		p.saving = nil
		return true
	default:
		return false
	}
}

// saveClaim queues a change, which is repeated until it succeeds or the session ends.
func (p *path) saveClaim(change func(context.Context) error) {
	s := p.sess
	p.awaited = false
	p.saving = s.queueClaims(func() {
		for backoff := retry.NewBackoff(firstReopenDelay, maxReopenDelay); ; {
			err := change(s.srv.ctx)
			if err == nil {
				return
			}
			s.log.Warn("cannot save the initiator's claim", "lun", p.lun.Number, "volume", p.lun.Volume, "err", err)
			if !retry.Wait(s.quiesced, backoff.NextBackOff()) {
				return
			}
		}
	})
}

// queueClaims runs a function after all earlier ones, and returns a channel that is closed then.
func (s *session) queueClaims(f func()) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	earlier, done := s.claims.saved, make(chan struct{})
	s.claims.saved = done
	go func() {
		defer close(done)
		if earlier != nil {
			<-earlier
		}
		f()
	}()
	return done
}

// endClaims ends the session's claims. They are removed if the initiator has logged out.
func (s *session) endClaims(loggedOut bool) <-chan struct{} {
	return s.queueClaims(func() {
		s.mu.Lock()
		all := s.claims.all
		s.claims.all = nil
		s.mu.Unlock()
		var ending sync.WaitGroup
		for _, c := range all {
			ending.Go(func() {
				if err := errors.Join(c.port.End(s.srv.ctx, loggedOut), c.name.End(s.srv.ctx, loggedOut)); err != nil {
					s.log.Warn("cannot record that the initiator has logged out", "err", err)
				}
			})
		}
		ending.Wait()
	})
}
