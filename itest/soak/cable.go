package main

import (
	"io"
	"net"
	"sync"
)

// cable relays a Unix socket to the front end of a host, and can be moved to another. That lets a
// mounted file system change hosts, as the guest of a live migration does.
type cable struct {
	listener net.Listener

	mu     sync.Mutex
	server string
	conns  []net.Conn
}

func newCable(path, server string) (*cable, error) {
	listener, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	c := &cable{listener: listener, server: server}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			c.connect(client)
		}
	}()
	return c, nil
}

func (c *cable) connect(client net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	server, err := net.Dial("unix", c.server)
	if err != nil {
		_ = client.Close() // the client reconnects
		return
	}
	c.conns = append(c.conns, client)
	relay := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // closing passes any error on
		_ = to.Close()
	}
	go relay(server, client)
	go relay(client, server)
}

// move disconnects the clients, which reconnect to another server.
func (c *cable) move(server string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns {
		_ = conn.Close() // it may be closed already
	}
	c.server, c.conns = server, nil
}

func (c *cable) close() error {
	c.move("")
	return c.listener.Close()
}
