// Package admin performs administrative operations on a cluster: volumes, snapshots, clones, import
// and export, iSCSI targets, NBD exports, servers, high availability and accounts. The command line
// and the web console are built on it.
//
// # DESIGN
//
// One method of Client performs one whole operation, with its retries and waits. It takes a
// context and options, and returns a struct of admin/views. Nothing here prints or asks:
//
//   - CodeOf returns the stable code of an error, whose message says what to do.
//   - A destructive operation has a Plan method, which changes nothing and returns what would be
//     lost. The caller shows the plan, and passes it to the operation. That fails if the object is
//     no longer the one that was planned for.
//   - A long operation reports to the Progress function of its options.
//   - Warnings go to Config.Notify.
//
// Config.Timeout limits each call to the metadata servers, except those that wait for a resource to
// move or stop. The context limits the operation.
package admin

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"pstorage/blockstore"
	"pstorage/internal/nvmeterms"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/meta/networks"
)

// DefaultTimeout is the default of Config.Timeout.
const DefaultTimeout = 15 * time.Second

// Config says which cluster a Client administers. The zero value names the cluster of `pstorage up`
// on this host.
type Config struct {
	// Cluster is the cluster's name. It selects this host's certificate, and finds the metadata
	// servers unless Servers names them.
	Cluster string
	// Servers are metadata servers, as HOST[:PORT].
	Servers []string
	// Root is prepended to the paths of this host's configuration and state. Usually it is empty.
	Root string
	// Timeout limits each call to the metadata servers.
	Timeout time.Duration
	// Notify receives what the user should know although the operation continues. It may be nil.
	Notify func(Notice)
	// Logger receives the log of operations that read or write volumes. Nil discards it.
	Logger *slog.Logger
	// Hint adds local knowledge to the message that metadata servers are unreachable. It may be nil.
	Hint func(client.Silence) string
	// Dial replaces the connection to the metadata servers that the fields above describe.
	Dial func(...client.Option) (*Conn, error)
	// DialChunks replaces the connections to chunk servers. It may be nil.
	DialChunks blockstore.Dialer
	// Networks replaces the request for the cluster's networks, for callers that know them.
	Networks func() networks.Texts
}

// Notice is a message for the user that does not end an operation.
type Notice struct {
	Kind NoticeKind
	Text string
}

// NoticeKind says what a Notice is about.
type NoticeKind int

// Kinds of notices.
const (
	Warning NoticeKind = iota // the operation succeeds, but may not have the intended effect
	Waiting                   // the operation waits for metadata servers that are unreachable
	Info                      // the operation took a step that the user did not ask for
)

// String returns the notice as one line.
func (n Notice) String() string {
	switch n.Kind {
	case Warning:
		return "warning: " + n.Text
	case Waiting:
		return n.Text + "; waiting"
	}
	return n.Text
}

// Client administers one cluster. It is safe for concurrent use.
type Client struct {
	config  Config
	silence atomic.Pointer[string] // why the metadata servers do not answer, until a call succeeds

	level atomic.Uint64 // the cluster has reached at least this metadata level

	mu   sync.Mutex
	conn *Conn
}

// New returns a client, which connects when it is first used.
func New(config Config) *Client {
	config.Timeout = cmp.Or(config.Timeout, DefaultTimeout)
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	return &Client{config: config}
}

// Close closes the connections to the metadata servers. A later call connects again.
func (c *Client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	conn := c.conn
	if c.conn = nil; conn == nil || conn.Client == nil {
		return nil
	}
	return conn.Client.Close()
}

// Call calls f with the connection, and a context that Config.Timeout limits. It is for requests
// that no operation covers; Explain converts their errors.
func (c *Client) Call(ctx context.Context, f func(context.Context, *Conn) error) error {
	if f == nil {
		return errMissing("function")
	}
	conn, err := c.Conn()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout)
	defer cancel()
	if err = f(ctx, conn); err == nil {
		c.silence.Store(nil)
	}
	return err
}

// callMeta sends one request within Config.Timeout, and again if it has to wait for a chain of
// parents to be shortened. It leaves the error to the caller to explain.
func callMeta[R, T any](ctx context.Context, c *Client, method rpc[metapb.MetaClient, R, T], request R) (reply T, err error) {
	send := func() (err error) {
		reply, err = callMetaOnce(ctx, c, method, request)
		return err
	}
	if err = send(); isTooDeep(err) {
		err = c.whenShortened(ctx, send)
	}
	return reply, err
}

func callMetaOnce[R, T any](ctx context.Context, c *Client, method rpc[metapb.MetaClient, R, T], request R) (reply T, err error) {
	err = c.Call(ctx, func(ctx context.Context, conn *Conn) (err error) {
		reply, err = method(conn.Meta, ctx, request)
		return err
	})
	return reply, err
}

// do is Call for a request to another service. It explains the error, whose subject is what.
func (c *Client) do(ctx context.Context, what string, f func(context.Context, *Conn) error) error {
	return c.Call(ctx, func(ctx context.Context, conn *Conn) error { return c.Explain(what, f(ctx, conn)) })
}

func (c *Client) notify(kind NoticeKind, format string, args ...any) {
	if c.config.Notify != nil {
		c.config.Notify(Notice{kind, nvmeterms.Message(fmt.Sprintf(format, args...))})
	}
}

// rpc is a method of service S, such as metapb.MetaClient.Lookup.
type rpc[S, Request, Reply any] = func(S, context.Context, Request, ...grpc.CallOption) (Reply, error)
