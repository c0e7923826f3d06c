package leader

import (
	"context"
	"fmt"
	"strings"

	"pstorage/meta/fsm"
)

// Verifying tells whether the metadata are being verified: they were recovered from one surviving
// metadata server, and some chunk servers have not yet reported their replicas. Until then the
// chunk table may list a dropped replica as good, and miss the good ones. So no client may open a
// volume or renew a lease (R13heard), and recovery only makes the chunk table follow the replicas
// (R13behind).
func (l *Leader) Verifying() bool {
	select {
	case <-l.verified:
		return false
	default:
		return true
	}
}

// onceVerified starts run, which takes snapshots or gives blocks up, when the metadata are
// verified. Before that the metadata may miss a replica that needs these layers or blocks.
func (l *Leader) onceVerified(run func(context.Context)) {
	select {
	case <-l.verified:
	case <-l.alive.Done():
	}
	run(l.alive)
}

// EndVerification lets clients open volumes: the metadata miss nothing any more.
func (l *Leader) EndVerification() error {
	if err := l.packing.Adopt(l.alive); err != nil {
		return err
	}
	if err := l.consensus.EndVerification(); err != nil {
		return err
	}
	close(l.verified)
	l.log.Info("recovered metadata reconciled with the chunk servers; volumes can be opened")
	return nil
}

// checkVerified refuses a request that has to wait until the metadata are verified.
func (l *Leader) checkVerified() error {
	if !l.Verifying() {
		return nil
	}
	var silent []uint32
	err := l.View(func(v *fsm.View) error { silent = l.monitor.Silent(v); return nil })
	switch {
	case err != nil:
		return err
	case len(silent) == 0:
		return fmt.Errorf("the recovered metadata is being reconciled with the chunk servers: %w", ErrNotYet)
	}
	return fmt.Errorf("the recovered metadata cannot be reconciled while chunk servers are down; start them, or remove "+
		"permanently lost servers with rm-cs -f: %s: %w", strings.Trim(fmt.Sprint(silent), "[]"), ErrNotYet)
}
