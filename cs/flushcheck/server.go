package flushcheck

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	// maxConnections and maxRounds are enough for all disks of a few racks at once.
	maxConnections = 1000
	maxRounds      = 10_000
	// maxUnauthenticated is how many connections from one address may be in their handshake. So one
	// host that has not the code cannot keep the others out.
	maxUnauthenticated = 64
	acceptPause        = 100 * time.Millisecond
)

// Server remembers what the disks of its clients have flushed. It forgets that when it ends.
type Server struct {
	Code Code
	// Report is called with a line for each round that begins, is cut off, or is judged. It is
	// called by one goroutine at a time.
	Report func(line string)

	mu              sync.Mutex
	rounds          []*round
	unauthenticated map[string]int // connections in their handshake, by address
}

// round is one run of a client, from its beginning to the verdict.
type round struct {
	outline
	subject subject
	address string  // of the client
	flushed []int64 // the last block, by writer
}

// Serve answers clients until the context ends. It closes the listener.
func (s *Server) Serve(ctx context.Context, listener net.Listener) error {
	defer listener.Close()
	config, err := s.Code.tlsConfig()
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { listener.Close() })()
	s.unauthenticated = map[string]int{}
	var sessions sync.WaitGroup
	defer sessions.Wait()
	slots := make(chan struct{}, maxConnections)
	for {
		conn, err := listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return nil
		case err != nil:
			time.Sleep(acceptPause) // too many open files, most likely
			continue
		}
		select {
		case slots <- struct{}{}:
			sessions.Go(func() {
				s.serveConn(ctx, tls.Server(conn, config))
				<-slots
			})
		default:
			conn.Close()
		}
	}
}

func (s *Server) serveConn(ctx context.Context, conn *tls.Conn) {
	defer conn.NetConn().Close()
	defer context.AfterFunc(ctx, func() { conn.NetConn().Close() })()
	address, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	if !s.admit(ctx, conn, address) {
		return
	}
	c, l := &session{Server: s, address: address}, newLink(conn)
	defer c.leave()
	for {
		var r request
		if l.receive(&r) != nil {
			return
		}
		answer, err := c.handle(r)
		if err != nil {
			_ = l.send(reply{Error: err.Error()}) // the connection ends in any case
			return
		}
		if answer != nil && l.send(answer) != nil {
			return
		}
	}
}

// admit reports whether the peer has the code.
func (s *Server) admit(ctx context.Context, conn *tls.Conn, address string) bool {
	defer s.countUnauthenticated(address, -1)
	if s.countUnauthenticated(address, 1) > maxUnauthenticated {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	return conn.HandshakeContext(ctx) == nil
}

func (s *Server) countUnauthenticated(address string, more int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.unauthenticated[address] + more
	if s.unauthenticated[address] = n; n == 0 {
		delete(s.unauthenticated, address)
	}
	return n
}

// session is the connection of a client that has the code.
type session struct {
	*Server
	address string
	subject *subject // nil before hello
	cutOff  *round   // waits for its verdict
	current *round   // is being written
}

func (c *session) report(format string, args ...any) {
	c.Report(fmt.Sprintf("%q on %q (%s): ", c.subject.Dir, c.subject.Host, c.address) + fmt.Sprintf(format, args...))
}

// handle returns the answer to a request; nil: it has none.
func (c *session) handle(r request) (*reply, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case r.Hello != nil && c.subject == nil:
		return c.hello(r.Hello)
	case r.Found != nil && c.cutOff != nil && len(r.Found) == c.cutOff.Writers:
		return c.judge(r.Found), nil
	case r.Begin != nil && c.subject != nil && c.cutOff == nil && c.current == nil:
		return &reply{}, c.begin(*r.Begin)
	case r.Flushed != nil && c.current != nil && r.Flushed.Writer >= 0 && r.Flushed.Writer < c.current.Writers:
		c.current.flushed[r.Flushed.Writer] = r.Flushed.Block
		return nil, nil
	case r.End && c.current != nil:
		c.report("the check was stopped")
		c.forget(&c.current)
		return &reply{}, nil
	}
	return nil, errors.New("the client and the server are incompatible; run the same version on both")
}

func (c *session) hello(s *subject) (*reply, error) {
	c.subject = s
	i := slices.IndexFunc(c.rounds, func(r *round) bool { return r.Round == s.Round })
	if i < 0 {
		i = slices.IndexFunc(c.rounds, func(r *round) bool {
			return r.address == c.address && r.subject.Host == s.Host && r.subject.Dir == s.Dir
		})
	}
	if i < 0 {
		return &reply{}, nil
	}
	r := c.rounds[i]
	if r.Round != s.Round && r.subject.Mount != s.Mount {
		return nil, fmt.Errorf("%s was on the file system mounted at %s, but is now on the one at %s; mount the disk and try "+
			"again", s.Dir, r.subject.Mount, s.Mount)
	}
	c.cutOff = r
	return &reply{CutOff: &r.outline}, nil
}

func (c *session) judge(found []finding) *reply {
	v := Verdict{Flushed: c.cutOff.written(), Restarted: c.cutOff.subject.Boot != c.subject.Boot}
	for writer, f := range found {
		if behind := c.cutOff.flushed[writer] - f.Last; behind > 0 || f.Gap {
			v.Files, v.Lost = v.Files+1, v.Lost+max(behind, 1)
		}
	}
	c.report("%v", v)
	c.forget(&c.cutOff)
	return &reply{Verdict: &v}
}

func (c *session) begin(o outline) error {
	if err := o.check(); err != nil {
		return err
	}
	if len(c.rounds) >= maxRounds {
		return fmt.Errorf("the server has reached its limit of %d rounds; restart it", maxRounds)
	}
	c.current = &round{o, *c.subject, c.address, slices.Repeat([]int64{ringBlocks - 1}, o.Writers)}
	c.rounds = append(c.rounds, c.current)
	c.report("round started (threads: %d)", o.Writers)
	return nil
}

func (c *session) forget(r **round) {
	c.rounds = slices.DeleteFunc(c.rounds, func(other *round) bool { return other == *r })
	*r = nil
}

// leave reports the end of a client that was writing, unless its round has been judged since.
func (c *session) leave() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Contains(c.rounds, c.current) {
		c.report("the client disconnected after %d flushed blocks; waiting for it to reconnect", c.current.written())
	}
}

// written returns how many blocks were flushed one by one.
func (r *round) written() (blocks int64) {
	for _, last := range r.flushed {
		blocks += last - (ringBlocks - 1)
	}
	return blocks
}
