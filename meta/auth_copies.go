package meta

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	grpcpeer "google.golang.org/grpc/peer"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

const (
	// copyShown is how long two machines count as alive after each was last found to be.
	copyShown = 10 * time.Minute
	// maxBoots is how many boots are remembered of a node.
	maxBoots = 4
)

// copiedNodes knows when nodes were heard from, and finds those whose credentials two machines use,
// such as a clone with the original.
//
// A machine has one boot at a time, and one that is over does not return. So two boots belong to
// two machines if each of them is heard from after the other. A restart is no such case, nor is a
// certificate of a backup, a second address, or several daemons on a host. One return alone proves
// nothing either: a virtual machine returns that is reset to a snapshot with its memory.
type copiedNodes struct {
	mu    sync.Mutex
	nodes map[uuid.UUID]*boots
}

// boots are those that a node was heard from in, the latest last.
type boots struct {
	machine  string
	lastSeen time.Time // last
	all      []*boot
}

type boot struct {
	id       string
	address  string
	returned time.Time // when it was last heard from after another one; zero: never
}

// note records that a node was heard from.
func (c *copiedNodes) note(node trust.Identity, id, address string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.nodes[node.Node]
	if b == nil {
		if c.nodes == nil {
			c.nodes = map[uuid.UUID]*boots{}
		}
		b = &boots{machine: node.Machine}
		c.nodes[node.Node] = b
	}
	b.lastSeen = time.Now()
	b.note(id, address)
}

// seenRecently tells whether a node was heard from so long ago at most.
func (c *copiedNodes) seenRecently(node []byte, within time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.nodes[uuid.UUID(node)]
	return b != nil && time.Since(b.lastSeen) < within
}

func (b *boots) note(id, address string) {
	last := len(b.all) - 1
	i := slices.IndexFunc(b.all, func(known *boot) bool { return known.id == id })
	switch {
	case id == "":
	case i < 0:
		b.all = append(b.all, &boot{id: id, address: address})
		b.all = b.all[max(0, len(b.all)-maxBoots):]
	case i < last:
		again := b.all[i]
		again.address, again.returned = address, time.Now()
		b.all = append(slices.Delete(b.all, i, i+1), again)
	}
}

// alive returns the addresses of the machines, if there are several.
func (b *boots) alive() (addresses []string) {
	for _, one := range b.all {
		if !one.returned.IsZero() && time.Since(one.returned) < copyShown {
			addresses = append(addresses, one.address)
		}
	}
	if len(addresses) < 2 {
		return nil
	}
	slices.Sort(addresses)
	return addresses
}

// conditions is a health.Source.
func (c *copiedNodes) conditions(_ *fsm.View, add func(health.Condition)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range c.nodes {
		if at := b.alive(); at != nil {
			add(health.Condition{Code: catalog.NodeDuplicate, Kind: health.Host, Object: b.machine,
				What: fmt.Sprintf("{shares|share} a certificate with a clone: %d hosts use it (%s)", len(at), strings.Join(at, ", "))})
		}
	}
}

// tracker returns a function that notes that the caller was heard from.
func (c *copiedNodes) tracker(ctx context.Context) func() {
	node, proven := transport.PeerOf(ctx)
	caller, known := grpcpeer.FromContext(ctx)
	if !proven || !known {
		return func() {}
	}
	id, address := "", caller.Addr.String() // without an id, it does not tell its boot
	if agent := metadata.ValueFromIncomingContext(ctx, "user-agent"); len(agent) > 0 {
		id = trust.BootOf(agent[0])
	}
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	return func() { c.note(node, id, address) }
}

// trackedStream notes each message of a stream.
type trackedStream struct {
	grpc.ServerStream
	markSeen func()
}

// RecvMsg receives the next message.
func (s *trackedStream) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if err == nil {
		s.markSeen()
	}
	return err
}
