// Package relay forwards TCP connections with an adjustable round-trip delay. It replaces netem on
// kernels that lack it.
//
// # DESIGN
//
// The whole delay is applied to the data from the server, so a round trip costs one timer. The
// relay keeps reading while earlier data waits, so the delay does not limit throughput. The relay
// acknowledges segments itself, and therefore hides the effect of the delay on TCP's windows.
//
// Goroutines: one for each listener, and three for each connection.
package relay

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/itest/harness/hrtimer"
)

// A connection holds up to maxSegments reads of up to segmentSize bytes while they wait.
const (
	segmentSize = 128 << 10
	maxSegments = 256
)

// Relay is a set of listeners that share one delay. The zero value has no delay.
type Relay struct{ delay atomic.Int64 }

// SetDelay sets the time that is added to each round trip from now on.
func (r *Relay) SetDelay(d time.Duration) { r.delay.Store(int64(d)) }

// Serve forwards the listener's connections to the server's address. When ctx ends, it closes the
// listener and the connections, and returns.
func (r *Relay) Serve(ctx context.Context, listener net.Listener, server string) {
	defer context.AfterFunc(ctx, func() { listener.Close() })()
	var connections sync.WaitGroup
	defer connections.Wait()
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		connections.Go(func() { r.forward(ctx, client, server) })
	}
}

// forward serves one connection until either side closes it.
func (r *Relay) forward(ctx context.Context, client net.Conn, address string) {
	defer client.Close()
	server, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	hangUp := func() { client.Close(); server.Close() }
	defer context.AfterFunc(ctx, hangUp)()
	waiting := make(chan *segment, maxSegments)
	var directions sync.WaitGroup
	directions.Go(func() { _, _ = io.Copy(server, client); hangUp() })
	directions.Go(func() { r.receive(server, waiting) })
	deliver(client, waiting)
	hangUp()
	for range waiting { // This unblocks receive.
	}
	directions.Wait()
}

// segment is the result of one read from the server.
type segment struct {
	due    time.Time
	length int
	data   [segmentSize]byte
}

var segments = sync.Pool{New: func() any { return new(segment) }}

func (r *Relay) receive(server net.Conn, waiting chan<- *segment) {
	defer close(waiting)
	for {
		s := segments.Get().(*segment)
		n, err := server.Read(s.data[:])
		if err != nil {
			return
		}
		s.length, s.due = n, time.Now().Add(time.Duration(r.delay.Load()))
		waiting <- s
	}
}

func deliver(client net.Conn, waiting <-chan *segment) {
	timer, err := hrtimer.New()
	if err != nil {
		return
	}
	defer timer.Close()
	for s := range waiting {
		if timer.SleepUntil(s.due) != nil {
			return
		}
		if _, err := client.Write(s.data[:s.length]); err != nil {
			return
		}
		segments.Put(s)
	}
}
