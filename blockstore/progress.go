package blockstore

import "time"

// WaitsForDisks reports whether a volume has requests at a chunk server that still answers pings,
// so that only its disk is slow. Each such request ends within slowDeadline. A process that shuts
// down should wait for them: otherwise the next holder has to compare the replicas.
func (c *Client) WaitsForDisks() bool {
	for _, v := range c.open() {
		if v.inflight.Load() == 0 && !v.closed.Load() {
			continue
		}
		for _, vs := range v.allServers() {
			if s := vs.link.conn.Load(); s != nil && s.Oldest() > 0 && s.responsive(c.now()) {
				return true
			}
		}
	}
	return false
}

// responsive reports false if the server has left a ping unanswered for some time.
func (s *session) responsive(now int64) bool {
	sent := s.pinged.Load()
	return sent == 0 || time.Duration(now-sent) < 2*watchInterval
}
