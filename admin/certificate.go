package admin

import (
	"context"
	"log/slog"
	"time"

	"pstorage/meta/discovery"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
	"pstorage/meta/trust/transport"
)

// Certificate is this host's certificate for a cluster, if it has one.
type Certificate struct {
	file     *trust.File
	endpoint *transport.Endpoint
	servers  func() ([]string, error)
	log      *slog.Logger
}

// Certificate returns this host's certificate for a cluster.
func (c *Client) Certificate(ctx context.Context, cluster string, log *slog.Logger) Certificate {
	paths := discovery.Paths(c.config.Root, cluster)
	file := trust.NewFile(paths, log)
	return Certificate{file, &transport.Endpoint{Node: &trust.Node{Credentials: file.Credentials}, Log: log},
		func() ([]string, error) { return discovery.Resolve(ctx, c.config.Servers, paths) }, log}
}

// MachineIn returns a function that tells the node that this machine is in a cluster; nil: it has
// not joined.
func (c *Client) MachineIn(cluster string) func() []byte {
	file := trust.NewFile(discovery.Paths(c.config.Root, cluster), slog.New(slog.DiscardHandler))
	return func() []byte {
		c, err := file.Credentials()
		if err != nil {
			return nil
		}
		return c.Identity.Node[:]
	}
}

// renewTimeout is how long a command or a daemon waits, when it starts, for a certificate that is
// due.
const renewTimeout = 5 * time.Second

// Renew renews the certificate if it is due: the machine may have been off until it had expired. If
// that fails, the cluster says whether it is still good.
func (c Certificate) Renew(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	if err := join.RenewIfDue(ctx, c.file, c.endpoint, c.servers); err != nil {
		c.log.Debug("the machine's certificate is not renewed", "error", err)
	}
}

// Keep renews it whenever it is due, until the context ends.
func (c Certificate) Keep(ctx context.Context) {
	join.Keep(ctx, c.file, c.endpoint, c.servers, c.log)
}

// Expires tells when the machine's certificate expires, if it has one.
func (c Certificate) Expires() (time.Time, bool) {
	now, err := c.file.Credentials()
	if err != nil {
		return time.Time{}, false
	}
	return now.Certificate.NotAfter, true
}
