package cluster

import (
	"context"
	"errors"
	"net"
	"time"

	"pstorage/cs/wire/access"
)

// ForceTCP makes the clients on this machine connect to the chunk servers as those of another host
// would. It restarts each server while the name of its Unix socket is taken.
func (c *Cluster) ForceTCP(ctx context.Context) error {
	state, err := c.State(ctx)
	if err != nil {
		return err
	}
	for _, p := range c.CS {
		if _, err := p.Stop(); err != nil {
			return err
		}
	}
	var taken []net.Listener
	for _, cs := range state.CS {
		l, failure := net.Listen("unix", access.LocalName(cs.Address))
		if err = errors.Join(err, failure); failure == nil {
			taken = append(taken, l)
		}
	}
	for i := range c.CS {
		err = errors.Join(err, c.StartCS(ctx, i))
	}
	for _, l := range taken {
		err = errors.Join(err, l.Close())
	}
	return errors.Join(err, c.WaitWhole(ctx, time.Minute))
}
