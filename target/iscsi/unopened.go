package iscsi

import (
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/target/scsi"
)

// A session may begin before all of its volumes are open. Until then a LUN answers what it can. An
// initiator that has asked for more is told when the volume is open.

// identifyAfter is how long a volume may take to open before the server looks up its identity.
const identifyAfter = time.Second

// identifyInBackground looks up which volume the path will lead to, if that takes long to open. The
// function that it returns prevents the lookup, or waits for its end.
func (p *path) identifyInBackground() (stop func()) {
	done := make(chan struct{})
	timer := time.AfterFunc(identifyAfter, func() {
		defer close(done)
		p.identify()
	})
	return func() {
		if !timer.Stop() {
			<-done
		}
	}
}

func (p *path) identify() {
	for p.openLUN.Load() == nil && p.lun.ID == [16]byte{} {
		if info, err := block.Lookup(p.ctx, p.sess.srv.cfg.Catalog, p.lun.Volume); err == nil {
			p.identity.Store(&info)
			return
		}
		if retry.Sleep(p.ctx, identifyAfter) != nil {
			return
		}
	}
}

// awaitOpen returns the logical unit that the path leads to. If it is not open yet, awaitOpen
// returns nil, and the initiator will be told when it is.
func (p *path) awaitOpen() *openLUN {
	at := p.openLUN.Load()
	if at == nil {
		p.missed.Store(true)
		at = p.openLUN.Load() // it may have opened before missed was set
	}
	return at
}

// answerUnopened answers a command to a LUN whose volume is not open.
func (s *session) answerUnopened(t *task) {
	u := scsi.Unopened{Removable: t.path.lun.Removable, Barred: t.path.barred.Load(), Port: t.path.port()}
	if t.path.lun.ID != [16]byte{} {
		u.ID = &t.path.lun.ID
	} else if info := t.path.identity.Load(); info != nil {
		u.ID = &info.ID
	}
	t.path.probed = t.path.probed || scsi.Probes(t.CDB[:])
	u.Prepare(&t.Task, s.lunIDs()...)
}

// reportReady tells the initiator that a LUN is ready that it has asked for in vain. It uses that
// LUN and all others, as the initiator may have given this one up.
func (s *session) reportReady(p *path, n *scsi.Nexus) {
	n.BecameReady()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.paths {
		if e := o.openLUN.Load(); e != nil && o != p {
			e.nexus.LUNsChanged()
		}
	}
}

// lunsReported removes the unit attentions about changed LUNs, since the initiator is reading the
// list of LUNs. Only the reader calls it.
func (s *session) lunsReported() {
	for _, p := range s.paths {
		if e := p.openLUN.Load(); e != nil {
			e.nexus.LUNsReported()
		}
		p.warned = max(p.warned, scsi.ToldByList)
	}
}
