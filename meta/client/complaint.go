package client

import (
	"context"
	"sync"
	"time"

	"pstorage/meta/metapb"
)

// suspectAfter exceeds the intervals of heartbeats and renewals, whose replies make a check
// needless.
const suspectAfter = 2 * time.Second

// complaints limits the checks of servers that keep calls waiting. It is guarded by Client.mu.
type complaints struct {
	checking   map[string]bool // by address
	answered   string          // the server that has last answered as the leader
	answeredAt time.Time
}

// answeredBy records that a server has answered as the leader.
func (c *Client) answeredBy(address string) {
	c.mu.Lock()
	c.complaints.answered, c.complaints.answeredAt = address, time.Now()
	c.mu.Unlock()
	c.refresh(address)
}

// suspect checks in the background whether a server is reachable, and notifies the others if it is
// not. A leader can keep its quorum while it is cut off from clients, and only they can notice
// that.
func (c *Client) suspect(address string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.complaints
	answers := address == s.answered && time.Since(s.answeredAt) < suspectAfter
	if c.closing || answers || s.checking[address] || len(c.list) < 2 {
		return
	}
	s.checking[address] = true
	go func() {
		c.complain(address)
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(s.checking, address)
	}()
}

// complain reports an unreachable server to those that answer. It lasts for membersTimeout at
// least, which limits the rate of complaints.
func (c *Client) complain(address string) {
	check, cancel := context.WithTimeout(c.alive, membersTimeout)
	defer cancel()
	_, err := c.membersAt(check, address)
	if <-check.Done(); !interrupted(err) || answered(err) {
		return
	}
	ctx, cancel := context.WithTimeout(c.alive, membersTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, other := range c.others(address) {
		all.Go(func() {
			// Without a timely reply, the other server would be no better as the leader.
			if r, err := c.membersAt(ctx, other); err == nil && r.Leader == address {
				_, _ = metapb.NewMetaClient(c.At(other)).Members(ctx, &metapb.MembersRequest{Unreachable: address})
			}
		})
	}
	all.Wait()
}
