package meta

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/metadata"

	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/networks"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

// Console is what a metadata server gives to the web console in its process. All of it works
// without a leader.
type Console struct {
	server  *Server
	website website

	mu  sync.Mutex
	own *trust.Credentials
}

// Console returns the server's part of a web console.
func (s *Server) Console() *Console { return &Console{server: s} }

// Offer has the server answer MakeLink with what link returns. Its argument reports whether the
// requesting machine has been revoked since.
func (c *Console) Offer(link func(revoked func() bool) string) { c.server.link.Store(&link) }

// Watch adds conditions of this process to the cluster's while this server leads. It is for the
// only server of a cluster, whose process does not report to the leader as a daemon does. Calls
// must not be concurrent.
func (c *Console) Watch(source health.Source) {
	earlier := c.server.consoleHealth.Load()
	c.server.consoleHealth.Store(new(health.Source(func(v *fsm.View, add func(health.Condition)) {
		if earlier != nil {
			(*earlier)(v, add)
		}
		source(v, add)
	})))
}

// Networks returns the cluster's networks as the server last knew them.
func (c *Console) Networks() networks.Texts { return c.server.networks.Load().Texts }

// Account returns the role and the password hash of an account, by this server's copy of the state.
// The role is empty if there is no such account.
func (c *Console) Account(name string) (role string, hash []byte) {
	_ = c.server.View(func(v *fsm.View) error { // without a state there are no accounts
		a := v.ConsoleAccount(name)
		role, hash = a.GetRole(), a.GetHash()
		return nil
	})
	return role, hash
}

// HasLeader tells whether the server knows of one that leads.
func (c *Console) HasLeader() bool { return c.server.Leading() || c.server.leaderAddress() != "" }

// HasTasks reports whether this server leads and has unfinished tasks to run.
func (c *Console) HasTasks() (has bool) {
	if c.server.Leading() {
		_ = c.server.View(func(v *fsm.View) error { has = v.HasTasks(); return nil }) // without a state there are none
	}
	return has
}

// Authority returns the certificate (DER) of the authority that signs; nil: there is none yet.
func (c *Console) Authority() []byte { return c.server.protection.now.Load().Certificate }

// Certificate returns one that web clients accept for these hosts, if they trust the cluster's
// authority or, during a transition, the one before it.
func (c *Console) Certificate(hosts []string) (*tls.Certificate, error) {
	return c.website.certificate(c.server.protection, hosts)
}

// Connect returns a client by which the console acts for a user, with an administrator's rights. It
// does not depend on the roles of the machine: the server has the authority's key anyway.
func (c *Console) Connect(user string, options ...client.Option) (*client.Client, error) {
	s := c.server
	endpoint := &transport.Endpoint{Node: &trust.Node{Credentials: c.credentials, Revoked: s.protection.revoked}, Mode: s.protection.mode, Log: s.log}
	return client.New([]string{s.ClientAddr()}, append(options, client.WithEndpoint(endpoint), client.WithUser(user))...)
}

// credentials returns the console's as a node. They follow the server's own.
func (c *Console) credentials() (*trust.Credentials, error) {
	p := c.server.protection
	server, err := p.credentials()
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.own != nil && !c.own.Due(time.Now()) && slices.EqualFunc(c.own.Authorities, server.Authorities, (*x509.Certificate).Equal) {
		return c.own, nil
	}
	id, j := server.Identity, p.now.Load()
	id.Node, id.Roles = uuid.NewSHA1(id.Node, []byte("console")), trust.Admin|trust.Client
	c.own, err = p.sign(j.authorities()[0], j.authorities(), id, time.Now())
	return c.own, err
}

// requester returns the words by which an event names the origin of a request: the machine, and the
// API token or the user of the web console for which it was made.
func requester(ctx context.Context) string {
	if names := metadata.ValueFromIncomingContext(ctx, client.TokenHeader); len(names) > 0 {
		return fmt.Sprintf("%s, by API token %.64s", caller(ctx), names[0])
	}
	if names := metadata.ValueFromIncomingContext(ctx, client.UserHeader); len(names) > 0 && names[0] != "" {
		return fmt.Sprintf("%s, by console user %.64s", caller(ctx), names[0])
	}
	return caller(ctx)
}
