package fsm

import (
	"sync/atomic"

	"pstorage/meta/fsm/fsmpb"
)

// serverCache keeps the decoded records of the chunk servers. They rarely change, but the leader
// reads all of them for each plan, allocation and status. Commands never read it.
type serverCache struct {
	changed atomic.Int64 // the last transaction that wrote a record; set before it commits
	list    atomic.Pointer[serverList]
}

// serverList has the records as of one transaction.
type serverList struct {
	asOf    int64
	servers []*fsmpb.Server
}

// noteChanges must be called before a transaction commits.
func (c *serverCache) noteChanges(servers *bucket) {
	if servers.written {
		c.changed.Store(int64(servers.tx.ID()))
	}
}

// get returns the records that a transaction sees. A nil cache always decodes them.
func (c *serverCache) get(tx *txn) []*fsmpb.Server {
	if c == nil {
		return decodeServers(tx)
	}
	now, list := int64(tx.servers.tx.ID()), c.list.Load()
	changed := c.changed.Load() // after the list, so that it covers the list's transaction too
	if list != nil && changed <= min(list.asOf, now) {
		return list.servers
	}
	servers := decodeServers(tx)
	if tx.err == nil && changed <= now {
		c.list.Store(&serverList{now, servers})
	}
	return servers
}

func decodeServers(tx *txn) (out []*fsmpb.Server) {
	_ = tx.servers.ForEach(func(k, _ []byte) error {
		if s := new(fsmpb.Server); tx.getMessage(tx.servers, k, s) {
			out = append(out, s)
		}
		return nil
	})
	return out
}
