package forward

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/target/forward/forwardpb"
)

const (
	// invitationTime is how long after its Welcome a node may begin a relayed request.
	invitationTime = 2 * time.Second
	// expiryWait is when the sender can be sure that this time is over, whatever the clocks' rates.
	expiryWait = invitationTime + invitationTime/4
	// maxRelayed bounds a Relayed or its reply.
	maxRelayed = 128 << 10
	// maxRelays is how many requests a node relays to one host at a time.
	maxRelays = 16
)

// RelayHandler executes a relayed request, unless it expires before it can begin.
type RelayHandler func(ctx context.Context, r *forwardpb.Relayed, expires time.Time) *forwardpb.RelayReply

// Relay carries the requests of standby iSCSI paths between nodes, over their ports for forwarding.
type Relay struct {
	listen  func()
	dial    func(session context.Context, address string) (*stream, error)
	handler atomic.Pointer[RelayHandler]
	address atomic.Value // a string; empty: the node does not listen
	pools   sync.Map     // *relayPool, by IP address
}

// Relay returns the node's relay.
func (n *Node) Relay() *Relay { return n.relay }

// Handle sets the handler of the requests that other nodes send.
func (r *Relay) Handle(h RelayHandler) { r.handler.Store(&h) }

// Address has the node listen, and returns its address. That is empty until the port is open.
func (r *Relay) Address() string {
	r.listen()
	address, _ := r.address.Load().(string)
	return address
}

// serve executes the requests of a connection whose first Hello was read.
func (r *Relay) serve(ctx context.Context, peer *stream) {
	for handler := r.handler.Load(); handler != nil; {
		expires, request := time.Now().Add(invitationTime), &forwardpb.Relayed{}
		if sendSoon(peer, &forwardpb.Welcome{}) != nil || readFrame(peer.in, maxRelayed, request) != nil {
			return
		}
		if sendSoon(peer, (*handler)(ctx, request, expires)) != nil || readFrame(peer.in, maxGreeting, &forwardpb.Hello{}) != nil {
			return
		}
	}
}

// sendSoon sends a message, and fails if the peer does not read it.
func sendSoon(peer *stream, m proto.Message) error {
	_ = peer.conn.SetWriteDeadline(time.Now().Add(silenceTimeout)) // if that fails, so does the write
	return peer.send(m)
}

// Send has the node at an address execute a request. A request that was not sent gets a reply with
// a refusal. After an error it may have been executed, but it can no longer begin (ALUAwait).
func (r *Relay) Send(ctx context.Context, address string, request *forwardpb.Relayed) (*forwardpb.RelayReply, error) {
	host, _, _ := net.SplitHostPort(address)
	stored, _ := r.pools.LoadOrStore(host, &relayPool{slots: make(chan struct{}, maxRelays)})
	pool := stored.(*relayPool)
	c, err := pool.take(ctx, address)
	if err != nil {
		return &forwardpb.RelayReply{Refusal: err.Error()}, nil
	}
	defer pool.put(c)
	defer context.AfterFunc(ctx, c.close)()
	if err := r.invite(c); err != nil {
		c.close()
		return &forwardpb.RelayReply{Refusal: err.Error()}, nil
	}
	expired, reply := time.Now().Add(expiryWait), &forwardpb.RelayReply{}
	if err = sendSoon(c.peer, request); err == nil {
		err = readFrame(c.peer.in, maxRelayed, reply)
	}
	if err == nil {
		return reply, nil
	}
	if c.close(); request.Kind != forwardpb.Relayed_PING {
		time.Sleep(time.Until(expired)) // even if ctx has ended
	}
	return nil, err
}

// invite connects if necessary, and returns when the peer has invited a request.
func (r *Relay) invite(c *relayConn) (err error) {
	defer time.AfterFunc(invitationTime, c.close).Stop()
	if c.peer == nil {
		c.peer, err = r.dial(c.ctx, c.address)
	}
	if err == nil {
		err = sendSoon(c.peer, &forwardpb.Hello{Version: version, Relay: true})
	}
	w := &forwardpb.Welcome{}
	if err == nil {
		err = readFrame(c.peer.in, maxGreeting, w)
	}
	switch {
	case c.ctx.Err() != nil:
		return fmt.Errorf("%s does not respond", c.address)
	case err == nil && w.Refusal != "":
		return errors.New(w.Refusal)
	}
	return err
}

// relayConn is a connection that carries one request at a time.
type relayConn struct {
	address string
	ctx     context.Context
	close   context.CancelFunc
	peer    *stream     // nil: not connected yet
	idle    *time.Timer // closes it before the peer would
}

// relayPool has the connections to one host.
type relayPool struct {
	slots chan struct{} // holds one for each request under way

	mu   sync.Mutex
	idle []*relayConn
}

// take returns an idle connection or a new one. Each call that succeeds is paired with one of put.
func (p *relayPool) take(ctx context.Context, address string) (*relayConn, error) {
	ctx, cancel := context.WithTimeout(ctx, silenceTimeout)
	defer cancel()
	select {
	case p.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("too many requests are waiting for %s", address)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, c := range slices.Backward(p.idle) {
		if p.idle = p.idle[:i]; c.address == address && c.idle.Stop() && c.ctx.Err() == nil {
			return c, nil
		}
	}
	c := &relayConn{address: address}
	c.ctx, c.close = context.WithCancel(context.Background())
	return c, nil
}

func (p *relayPool) put(c *relayConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.idle = time.AfterFunc(silenceTimeout/2, c.close)
	p.idle = append(p.idle, c)
	<-p.slots
}
