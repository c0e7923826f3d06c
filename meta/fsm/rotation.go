package fsm

import (
	"fmt"

	"pstorage/meta/fsm/fsmpb"
)

// rotateAuthority takes one step from an authority to the next:
//
//	next       all nodes are to accept the new one, too
//	leaving    it signs; all nodes are to get a certificate of it
//	           nodes need not accept the former one any more
//
// The leader takes each step when the nodes that are up have followed the one before.
func (record protectionRecord) rotateAuthority(c *fsmpb.RotateAuthority) error {
	p := record.get()
	switch {
	case p.Authority == nil:
		return ErrNoAuthority
	case c.Generation != p.Generation:
		return fmt.Errorf("CA generation %d is outdated: %w", c.Generation, ErrConflict)
	case c.Next != nil && (p.Next != nil || p.Leaving):
		return fmt.Errorf("a CA rotation is in progress: %w", ErrExists)
	case c.Next != nil:
		if err := checkAuthority(c.Next); err != nil {
			return err
		}
		p.Next = c.Next
	case p.Next != nil:
		p.Former, p.Authority, p.Next, p.Leaving = p.Authority, p.Next, nil, true
	case p.Leaving:
		p.Leaving = false
	default:
		return fmt.Errorf("no CA rotation is in progress: %w", ErrInvalid)
	}
	p.Generation++
	record.put(p)
	return nil
}
