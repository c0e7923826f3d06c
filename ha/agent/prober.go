package agent

import (
	"context"
	"crypto/rand"
	"net"
	"time"

	"pstorage/cs/wire"
	"pstorage/cs/wire/access"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

const (
	// The sum of these must stay well below the time for which the leader wants a steady result.
	probeInterval = 500 * time.Millisecond
	probeTimeout  = time.Second
	// probePings are sent together. Both they and their replies fill a jumbo frame.
	probePings = 256
)

// Prober finds out whether this host can send data to chunk servers. It does not use their disks.
type Prober struct {
	Meta metapb.MetaClient
	// Client is the daemon's blockstore.Client.
	Client interface {
		Self() *metapb.Client
		Guard() *access.Guard
	}
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	cluster metapb.ClusterIDCache
}

// run probes a chunk server until ctx ends, and reports each result.
func (p *Prober) run(ctx context.Context, address string, report func(reached bool)) {
	p.learnProtection(ctx)
	for again := true; again; again = retry.Wait(ctx.Done(), probeInterval) {
		cluster, err := p.cluster.Get(ctx, p.Meta)
		if err != nil {
			continue // that says nothing about the chunk server
		}
		if conn, err := p.connect(ctx, address, cluster); err == nil {
			for ctx.Err() == nil && answersPings(conn) {
				report(true)
				retry.Wait(ctx.Done(), probeInterval)
			}
			conn.Close(nil)
		}
		report(false)
	}
}

// connect opens a session as a new client. With the daemon's own ID, it would replace the session
// of the volumes and wait for their writes, so a hung disk would look like a fault of the network.
func (p *Prober) connect(ctx context.Context, address string, cluster [16]byte) (*wire.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	socket, err := p.Dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	hello := wire.Hello{ClusterID: cluster}
	rand.Read(hello.Client[:])
	conn, err := p.Client.Guard().Open(ctx, socket, address, hello)
	if err != nil {
		p.learnProtection(ctx)
		return nil, err
	}
	return conn.Conn, nil
}

// learnProtection asks whether chunk servers require authentication. A client that has opened no
// volume does not know, but keeps track once it has been told.
func (p *Prober) learnProtection(ctx context.Context) {
	if guard := p.Client.Guard(); guard.Mark() == 0 {
		if reply, err := p.Meta.Renew(ctx, &metapb.RenewRequest{Client: p.Client.Self(), Protection: new(uint64)}); err == nil {
			guard.Follow(reply.Protection)
		}
	}
}

func answersPings(conn *wire.Conn) bool {
	defer time.AfterFunc(probeTimeout, func() { conn.Close(context.DeadlineExceeded) }).Stop()
	results, pings := make(pingResults, probePings), make([]*wire.Call, probePings)
	for i := range pings {
		pings[i] = &wire.Call{Op: wire.OpPing, Done: results}
	}
	conn.Send(pings)
	for range probePings {
		if <-results != nil {
			return false
		}
	}
	return true
}

type pingResults chan error

// CompleteCalls implements wire.Completer.
func (r pingResults) CompleteCalls(calls []*wire.Call) {
	for _, call := range calls {
		r <- call.Err
	}
}
