package client

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"pstorage/internal/reason"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
	"pstorage/meta/trust/transport"
)

// WithNode makes the client prove this machine's identity, with the credentials in the cluster's
// folders, and talk to the cluster's own metadata servers only. A machine without credentials uses
// plain connections, and so does a client that names no cluster. WithCluster includes this, with
// the machine's own folders.
func WithNode(paths discovery.Layout) Option {
	return func(c *Client) {
		if paths.Cluster != "" {
			c.node = nodeOf(paths)
		}
	}
}

// member is this machine as a node of the cluster.
type member struct {
	*transport.Endpoint
	file *trust.File
}

func nodeOf(paths discovery.Layout) *member {
	log := slog.Default()
	file := trust.NewFile(paths, log)
	return &member{&transport.Endpoint{Node: &trust.Node{Credentials: file.Credentials},
		Mode: func() transport.Mode { return transport.Both }, Log: log}, file}
}

// followTimeout is how long the machine's certificate may take to be renewed.
const followTimeout = 5 * time.Second

// follow renews the machine's certificate if the cluster's authorities have changed since it was
// made. It does so to the end, also if the client is closed: commands end soon.
func (m *member) follow(now *metapb.MembersReply) {
	if m.file == nil { // WithEndpoint
		return
	}
	own, err := m.file.Credentials()
	if err != nil || own.Identity.Generation >= now.GetAuthorities() {
		return
	}
	ctx, end := context.WithTimeout(context.Background(), followTimeout)
	defer end()
	servers := slices.DeleteFunc(append([]string{now.GetLeader()}, now.GetClientAddresses()...), func(a string) bool { return a == "" })
	err = join.Follow(ctx, m.file, m.Endpoint, servers, now.GetAuthorities())
	if err != nil && !errors.Is(err, fs.ErrPermission) { // a user who may read the credentials, and not write them
		m.Log.Warn("cannot renew the host certificate during CA rotation", "error", err)
	}
}

// Node returns how the client proves this machine's identity; nil: it does not.
func (c *Client) Node() *trust.Node {
	if c.node == nil {
		return nil
	}
	return c.node.Node
}

// transport returns the credentials for connections to an address, unless an option sets others.
func (c *Client) transport(address string) grpc.DialOption {
	if c.node == nil {
		return grpc.WithTransportCredentials(insecure.NewCredentials())
	}
	return grpc.WithTransportCredentials(&noted{c.node.GRPC(trust.Metadata), &c.refusals, address})
}

// agent returns how the client calls itself. One that proves its identity also tells its boot, by
// which the cluster finds copies of machines.
func (c *Client) agent() grpc.DialOption {
	if c.node == nil {
		return grpc.EmptyDialOption{}
	}
	return grpc.WithUserAgent(trust.Agent())
}

// noted wraps credentials, and remembers why a handshake has failed, since gRPC keeps only the
// error's text.
type noted struct {
	credentials.TransportCredentials
	refusals *refusals
	address  string
}

// ClientHandshake makes the handshake of the wrapped credentials.
func (n *noted) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := n.TransportCredentials.ClientHandshake(ctx, authority, raw)
	n.refusals.note(n.address, err)
	return conn, info, err
}

// Clone copies the wrapped credentials.
func (n *noted) Clone() credentials.TransportCredentials {
	return &noted{n.TransportCredentials.Clone(), n.refusals, n.address}
}

// refusals has, by address, the reasons why the last attempts to connect have failed.
type refusals struct {
	mu   sync.Mutex
	last map[string]error
}

func (r *refusals) note(address string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last == nil {
		r.last = map[string]error{}
	}
	r.last[address] = err
}

// final lists reasons that no other server, and no later attempt, would change.
var final = []error{transport.ErrRefused, trust.ErrNoRight, trust.ErrPermissions, trust.ErrCredentials}

// refused returns the reason why further attempts are useless, if the server at the address has
// refused this machine, or its credentials do not work.
func (r *refusals) refused(address string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.last[address]
	if err == nil || errors.Is(err, transport.ErrFull) || !slices.ContainsFunc(final, func(cause error) bool { return errors.Is(err, cause) }) {
		return nil
	}
	return reason.Keep(status.Error(codes.Unauthenticated, err.Error()), err)
}
