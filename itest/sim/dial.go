package sim

import (
	"context"

	"pstorage/blockstore"
	"pstorage/cs/wire"
)

// dial connects to a chunk server. A killed process cannot, even once its successor runs.
func (p *process) dial(ctx context.Context, addr string, hello wire.Hello) (blockstore.Conn, error) {
	if isClosed(p.done) {
		return nil, errKilled
	}
	return p.host.s.storeDialer(p.host.name)(ctx, addr, hello)
}

// storeDialer returns a function that connects a client on a machine to chunk servers.
func (s *Sim) storeDialer(machine string) blockstore.Dialer {
	dial := s.dialer(machine)
	return func(ctx context.Context, addr string, hello wire.Hello) (blockstore.Conn, error) {
		conn, err := dial(ctx, addr, hello)
		if err != nil {
			return nil, err
		}
		conn.Grow(wire.Growth{Conns: int(hello.Server%3) + 1, Rate: 20, Dial: func(ctx context.Context, hello wire.Hello) (*wire.Conn, error) {
			return dial(ctx, addr, hello)
		}})
		return conn, nil
	}
}
