package fsm

import "pstorage/meta/fsm/fsmpb"

// ShutdownLevel is the level of the shutdown of a whole cluster.
const ShutdownLevel = 14

// shutdownKey is in the bucket "cluster". Part of the format.
var shutdownKey = []byte("shutdown")

// shutdownRecord lasts from the start of a shutdown until the daemons are back.
type shutdownRecord struct{ tx *txn }

// Shutdown returns the record of a shutdown that has not ended, or nil.
func Shutdown(v *View) *fsmpb.Shutdown {
	s := &fsmpb.Shutdown{}
	if v.getMessage(v.cluster, shutdownKey, s); s.Since == 0 {
		return nil
	}
	return s
}

func (r shutdownRecord) set(c *fsmpb.Shutdown) error {
	if c.Since == 0 {
		r.tx.delete(r.tx.cluster, shutdownKey)
	} else {
		r.tx.putMessage(r.tx.cluster, shutdownKey, c)
	}
	return nil
}
