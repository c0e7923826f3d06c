package fsm

import (
	"fmt"

	"pstorage/meta/chunks/topology"
	"pstorage/meta/fsm/fsmpb"
)

// maxFolder bounds the path of a chunk server's folder: PATH_MAX.
const maxFolder = 4096

// checkServer checks the record of a chunk server.
func checkServer(s *fsmpb.Server) error {
	if len(s.Address) > MaxHost || len(s.Host) > MaxHost || len(s.Generation.GetHost()) > MaxHost || len(s.Generation.GetFolder()) > maxFolder {
		return fmt.Errorf("chunk server %q on %q: %w", shorten(s.Address), shorten(s.Host), ErrInvalid)
	}
	if s.Tier >= Tiers {
		return fmt.Errorf("chunk server on %q: tier %d: must be between 0 and %d: %w", s.Host, s.Tier, Tiers-1, ErrInvalid)
	}
	if s.Location != "" {
		if err := topology.CheckLocation(s.Location); err != nil {
			return fmt.Errorf("chunk server on %q: %w: %w", s.Host, err, ErrInvalid)
		}
	}
	return nil
}

// liveServer returns a chunk server that is part of the cluster.
func (tx *txn) liveServer(id uint32) (*fsmpb.Server, error) {
	s := &fsmpb.Server{}
	switch {
	case !tx.getMessage(tx.servers, serverKey(id), s):
		return nil, fmt.Errorf("chunk server %d: %w", id, ErrUnknownServer)
	case s.Dropped:
		return nil, fmt.Errorf("chunk server %d: %w", id, ErrDropped)
	}
	return s, nil
}

// createServer gives a new chunk server its number. Numbers are never reused.
func (tx *txn) createServer(c *fsmpb.CreateServer) (*fsmpb.Server, error) {
	s := &fsmpb.Server{Address: c.Address, Host: c.Host, Created: c.Created, Location: c.Location, Tier: c.Tier}
	if err := checkServer(s); err != nil {
		return nil, err
	}
	s.Id = uint32(tx.count(lastServerKey))
	tx.putMessage(tx.servers, serverKey(s.Id), s)
	return s, nil
}

func (tx *txn) updateServer(c *fsmpb.UpdateServer) error {
	s, err := tx.liveServer(c.Id)
	if err != nil {
		return err
	}
	s.Address, s.Host, s.Incarnation = c.Address, c.Host, c.Incarnation
	if c.Location != nil {
		s.Location = *c.Location
	}
	if c.Generation != nil {
		if s.Generation.GetToken() == c.Generation.Token {
			c.Generation.Beats = s.Generation.Beats
		}
		s.Generation = c.Generation
	}
	if err := checkServer(s); err != nil {
		return err
	}
	tx.putMessage(tx.servers, serverKey(c.Id), s)
	return nil
}

// serversChanged notes when chunk servers' folders last changed, and how many heartbeats their
// processes had sent. It skips a server that was dropped or restarted since the leader proposed
// that. It also notes how long servers have been down.
func (tx *txn) serversChanged(c *fsmpb.ServersChanged) error {
	for _, down := range c.Downtimes {
		if s, err := tx.liveServer(down.Id); err == nil {
			s.DownSeconds = down.Seconds
			tx.putMessage(tx.servers, serverKey(down.Id), s)
		}
	}
	for _, now := range c.Servers {
		s, err := tx.liveServer(now.Id)
		g := s.GetGeneration()
		if err != nil || g.GetToken() != now.Token || g.GetChanged() >= now.Changed && g.GetBeats() >= now.Beats {
			continue
		}
		g.Changed, g.Beats = max(g.Changed, now.Changed), max(g.Beats, now.Beats)
		tx.putMessage(tx.servers, serverKey(now.Id), s)
	}
	return nil
}

// releaseServer notes whether a server's replicas are to be moved away.
func (tx *txn) releaseServer(c *fsmpb.ReleaseServer) error {
	s, err := tx.liveServer(c.Id)
	if err != nil {
		return err
	}
	s.Releasing = !c.Cancel
	tx.putMessage(tx.servers, serverKey(c.Id), s)
	return nil
}

// dropServer takes a server out of the cluster for good. With force there may be chunks that still
// have members on it. The leader drops these one by one as the rules allow (R4lastgood). A chunk
// whose last replica was there keeps it, and is lost.
func (tx *txn) dropServer(c *fsmpb.DropServer) error {
	s, err := tx.liveServer(c.Id)
	if err != nil {
		return err
	}
	tx.storeBlocks()
	if !c.Force && (!s.Releasing || len(keysWith(tx.replicas, serverKey(c.Id))) > 0) {
		return fmt.Errorf("chunk server %d is not being released: %w", c.Id, ErrConflict)
	}
	for _, key := range keysWith(tx.garbage, serverKey(c.Id)) {
		tx.delete(tx.garbage, key)
	}
	s.Dropped, s.Releasing = true, false
	tx.putMessage(tx.servers, serverKey(c.Id), s)
	return nil
}

// AllChunks calls yield for one chunk after the other, beginning with from, until it returns false.
// The record is valid only during the call.
func (v *View) AllChunks(from ChunkKey, yield func(ChunkKey, *Chunk) bool) {
	var rec Chunk
	c := v.chunks.Cursor()
	for k, val := c.Seek(from.bytes()); k != nil; k, val = c.Next() {
		key := chunkKeyOf(k)
		if err := decodeChunk(val, &rec); err != nil {
			v.fail(fmt.Errorf("chunk %d.%d: %w", key.File, key.Index, err))
			return
		}
		if !yield(key, &rec) {
			return
		}
	}
}
