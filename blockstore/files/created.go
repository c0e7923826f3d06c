package files

import (
	"time"

	"pstorage/meta/metapb"
)

const (
	// createdFor is how long the claim that came with a new file is relied on without a renewal.
	createdFor = renewInterval
	// maxCreated bounds the claims that no Open has taken.
	maxCreated = 1024
)

// created is a new file whose claim (New.Writing) the next Open takes. The kernel locks a directory
// while it creates and opens a file, so each call that this saves speeds up all writers there.
type created struct {
	inode *metapb.Inode
	asked time.Time
}

func (c *Client) noteCreated(i *metapb.Inode, asked time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.created == nil || len(c.created) >= maxCreated {
		c.created = map[ID]created{}
	}
	c.created[ID(i.Id)] = created{i, asked}
}

// takeCreated gives a new inode the claim that came with its file, and returns the file's
// description. It returns nil if there is no such claim.
func (c *Client) takeCreated(id ID, writer bool) *metapb.Inode {
	c.mu.Lock()
	defer c.mu.Unlock()
	fresh, found := c.created[id]
	delete(c.created, id)
	if !found || !writer || time.Since(fresh.asked) > createdFor || c.inodes[id] != nil {
		return nil
	}
	n := c.inodeLocked(id)
	n.small, n.claimed = newSmall(&metapb.OpenInodeReply{Inode: fresh.inode}, fresh.asked), true
	return fresh.inode
}
