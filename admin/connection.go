package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/google/uuid"

	"pstorage/admin/views"
	"pstorage/blockstore"
	"pstorage/internal/english"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

// LocalServer is used if neither a cluster nor a server is named: it is the default address of
// `pstorage up`.
const LocalServer = "127.0.0.1"

// Conn has the services of the metadata servers.
type Conn struct {
	Meta    metapb.MetaClient
	Targets targetpb.TargetsClient
	HA      hapb.HAClient
	Events  metapb.EventsClient

	Automation metapb.AutomationClient
	// Client carries these, and reaches the other services.
	Client *client.Client
}

// NewConn returns the services that a client reaches. It passes an error on, so that it can wrap
// client.New.
func NewConn(c *client.Client, err error) (*Conn, error) {
	if err != nil {
		return nil, err
	}
	return &Conn{Meta: c, Targets: c, HA: hapb.NewHAClient(c), Events: c, Automation: metapb.NewAutomationClient(c), Client: c}, nil
}

// Conn returns the connection, which Close closes.
func (c *Client) Conn() (conn *Conn, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == nil {
		dial := c.config.Dial
		if dial == nil {
			dial = c.dial
		}
		c.conn, err = dial(client.WithSilence(c.reportUnreachable))
	}
	return c.conn, err
}

func (c *Client) dial(options ...client.Option) (*Conn, error) {
	addresses, err := c.Addresses()
	if err != nil {
		return nil, err
	}
	if c.config.Cluster != "" {
		c.Certificate(context.Background(), c.config.Cluster, slog.New(slog.DiscardHandler)).Renew(context.Background())
	}
	options = append(options, client.WithNode(c.layout()), client.WithCluster(c.config.Cluster), client.WithResolver(c.Follow()))
	if discovery.OnRecord(c.config.Servers, c.layout()) {
		options = append(options, client.WithLearned(func(addresses []string) {
			_ = discovery.Learn(c.layout(), addresses) // an unprivileged user cannot update the list
		}))
	}
	return NewConn(client.New(addresses, options...))
}

func (c *Client) layout() discovery.Layout { return discovery.Paths(c.config.Root, c.config.Cluster) }

// Addresses returns the addresses of the cluster's metadata servers for clients.
func (c *Client) Addresses() ([]string, error) {
	servers := c.config.Servers
	if c.config.Cluster != "" {
		if err := discovery.CheckName(c.config.Cluster); err != nil {
			return nil, &Error{Invalid, err}
		}
	} else if len(servers) == 0 {
		servers = []string{LocalServer}
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.config.Timeout)
	defer cancel()
	addresses, err := discovery.Resolve(ctx, servers, c.layout())
	if errors.Is(err, discovery.ErrUnknown) {
		err = fmt.Errorf("%w; specify a metadata server with -b HOST, or add one to that list", err)
	}
	switch {
	case errors.Is(err, discovery.ErrNotNow):
		return nil, &Error{Unavailable, err}
	case err != nil:
		return nil, &Error{Invalid, err}
	}
	return addresses, nil
}

// Follow returns a function that looks the addresses up again while no metadata server answers.
func (c *Client) Follow() func() ([]string, error) {
	if c.config.Cluster == "" {
		return c.Addresses
	}
	return discovery.Follow(c.config.Servers, c.layout())
}

// reportUnreachable tells the user what the operation is waiting for, and records it for the final
// error message.
func (c *Client) reportUnreachable(s client.Silence) {
	text := unreachableText(s)
	if c.config.Hint != nil {
		text += c.config.Hint(s)
	}
	if c.silence.Swap(&text) == nil {
		c.notify(Waiting, "%s", text)
	}
}

const noQuorum = "the cluster has no quorum"

// unreachableText lists the metadata servers that do not answer, by the addresses that make-mds was
// given.
func unreachableText(s client.Silence) string {
	silent := strings.Join(views.Map(s.Silent, discovery.ServerAddress), ", ")
	switch {
	case s.Known == 1:
		return fmt.Sprintf("the metadata server at %s is unreachable", silent)
	case len(s.Silent) == s.Known:
		return fmt.Sprintf("all %d metadata servers are unreachable (%s)", s.Known, silent)
	}
	return fmt.Sprintf(english.Agree(len(s.Silent), noQuorum+": %d of %d metadata servers {is|are} unreachable (%s)"),
		len(s.Silent), s.Known, silent)
}

// BlockClient returns a new client of the data path, which the caller closes.
func (c *Client) BlockClient() (*blockstore.Client, error) {
	return c.BlockClientAs(blockstore.Identity{ID: uuid.New(), Incarnation: 1})
}

// BlockClientAs is BlockClient with an identity that the caller knows.
func (c *Client) BlockClientAs(identity blockstore.Identity) (*blockstore.Client, error) {
	conn, err := c.Conn()
	if err != nil {
		return nil, err
	}
	host, err := c.ThisHost()
	if err != nil {
		return nil, err
	}
	return blockstore.New(blockstore.Config{Meta: conn.Meta, Identity: identity, Host: host.Name,
		HostID: host.ID, Logger: c.config.Logger, Dial: c.config.DialChunks})
}
