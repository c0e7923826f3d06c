// Package console is the web console that each metadata server serves.
//
// # DESIGN
//
// Pages are rendered here, by html/template, from the views that package admin returns (package
// view). They work without a script; the one script (assets/console.js) asks for the same page
// again every two seconds, and merges it into the document. Each change of the cluster is an
// operation of package admin, which a dialog performs for its user (package action). Package signin
// decides who is let in. The paths below /api/ belong to package api, and nothing here applies to
// them.
//
// Invariants:
//   - Only POST changes anything, and only if it comes from one of the console's own pages.
//   - Without a session, a browser gets the assets, the sign-in page and the authority's
//     certificate.
//   - No page waits long for the cluster. Lists come from a picture that one goroutine keeps fresh
//     while somebody is signed in (watch.go), so their cost does not grow with the number of users.
//   - A page has a bounded number of rows, however large the cluster is.
//
// Goroutines: those of net/http, the watcher, one that reloads the administrator's certificate, and
// one for each dialog.
package console

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/netutil"

	"pstorage/admin"
	"pstorage/admin/api"
	"pstorage/admin/console/action"
	"pstorage/admin/console/signin"
	"pstorage/admin/console/view"
	"pstorage/internal/retry"
	"pstorage/meta/client"
	"pstorage/meta/networks"
)

// Limits of a listener.
const (
	maxConnections = 1024 // more than the API admits, so that it can refuse the excess
	maxHeader      = 32 << 10
	maxForm        = 32 << 10
	readTimeout    = 10 * time.Second
	writeTimeout   = time.Minute // for a page, or for each piece of a download
	idleTimeout    = time.Minute
	// closeTimeout is how long dialogs may take to end with the console.
	closeTimeout = time.Second
)

// Server is what the console needs of its metadata server (meta.Console).
type Server interface {
	Account(name string) (role string, hash []byte)
	Authority() []byte
	Certificate(hosts []string) (*tls.Certificate, error)
	Connect(user string, options ...client.Option) (*client.Client, error)
	HasLeader() bool
	Networks() networks.Texts
}

// Config configures a console.
type Config struct {
	Addresses []string // HOST:PORT, at least one
	Server    Server
	// Certificate replaces the one that Server issues, unless it is empty.
	Certificate CertificateFiles
	Site        action.Site
	// Admin describes the cluster and this host. The console connects through Server.
	Admin admin.Config
	// FrontEnds are those in this process, which the cluster does not list.
	FrontEnds []view.FrontEnd
	Version   string
	Logger    *slog.Logger
}

// adminFor returns the configuration of a client whose requests name a user in the events.
func (c Config) adminFor(user string) admin.Config {
	config := c.Admin
	config.Networks = c.Server.Networks
	config.Dial = func(options ...client.Option) (*admin.Conn, error) {
		return admin.NewConn(c.Server.Connect(user, options...))
	}
	return config
}

// pageClient returns the client that pages read through. It does not track unreachable servers,
// since it would name them in its errors long after they are back.
func (c Config) pageClient() *admin.Client {
	dial := func(...client.Option) (*admin.Conn, error) { return admin.NewConn(c.Server.Connect("")) }
	return admin.New(admin.Config{Servers: c.Admin.Servers, Root: c.Admin.Root, Timeout: callTimeout, Dial: dial})
}

// apiClient returns the client of the REST API. Like pageClient, it tracks no unreachable servers.
func (c Config) apiClient() *admin.Client {
	dial := func(...client.Option) (*admin.Conn, error) { return admin.NewConn(c.Server.Connect("")) }
	return admin.New(admin.Config{Servers: c.Admin.Servers, Root: c.Admin.Root, Networks: c.Server.Networks, Logger: c.Logger, Dial: dial})
}

// Console is a running console.
type Console struct {
	config    Config
	listeners []net.Listener
	http      *http.Server
	cluster   *admin.Client // of the pages
	apiAdmin  *admin.Client
	gate      *signin.Gate
	dialogs   *action.Dialogs
	watcher   *watcher
	own       ownCertificate
	stop      context.CancelFunc
	running   sync.WaitGroup
}

// Start serves a console until Close.
func Start(config Config) (_ *Console, err error) {
	c := &Console{config: config, cluster: config.pageClient(), apiAdmin: config.apiClient(), gate: signin.New(config.Server.Account)}
	if c.listeners, err = listen(config.Addresses); err != nil {
		return nil, err
	}
	var alive context.Context
	alive, c.stop = context.WithCancel(context.Background())
	c.watcher = newWatcher(c.cluster, config)
	c.dialogs = action.NewDialogs(alive, action.Backend{Admin: config.adminFor, Logger: config.Logger,
		Changed: func(ctx context.Context) { c.watcher.refresh(ctx, true) }}) // so that pages show the result at once
	if config.Certificate != (CertificateFiles{}) {
		c.own.files, c.own.log = config.Certificate, config.Logger
		c.own.reload()
		c.running.Go(func() { retry.Every(alive.Done(), reloadInterval, nil, c.own.reload) })
	}
	hosts := c.hosts()
	c.http = &http.Server{Handler: c.handler(), MaxHeaderBytes: maxHeader, ReadTimeout: readTimeout, WriteTimeout: writeTimeout, IdleTimeout: idleTimeout,
		BaseContext: func(net.Listener) context.Context { return alive },
		ErrorLog:    slog.NewLogLogger(config.Logger.Handler(), slog.LevelDebug), // mostly browsers that do not trust the authority
		TLSConfig: &tls.Config{MinVersion: tls.VersionTLS12,
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.certificate(hosts) }}}
	c.addAPI()
	c.running.Go(func() { c.watcher.run(alive, c.gate.Occupied) })
	for _, l := range c.listeners {
		c.running.Go(func() {
			if err := c.http.ServeTLS(netutil.LimitListener(l, maxConnections), "", ""); !errors.Is(err, http.ErrServerClosed) {
				config.Logger.Warn("console listener stopped", "address", l.Addr(), "error", err)
			}
		})
	}
	return c, nil
}

func (c *Console) certificate(hosts []string) (*tls.Certificate, error) {
	if own := c.own.current.Load(); own != nil {
		return own, nil
	}
	return c.config.Server.Certificate(hosts)
}

// addAPI passes the paths below /api/ to the REST API, which shares nothing with the pages but the
// connections.
func (c *Console) addAPI() {
	pages, rest := c.http.Handler, api.New(api.Config{Admin: c.apiAdmin, Logger: c.config.Logger})
	rest.CountConnections(c.http)
	c.http.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path+"/", "/api/") {
			rest.ServeHTTP(w, r)
		} else {
			pages.ServeHTTP(w, r)
		}
	})
}

func listen(addresses []string) (all []net.Listener, err error) {
	for _, address := range addresses {
		l, err := net.Listen("tcp", address)
		if err != nil {
			return nil, errors.Join(err, closeAll(all))
		}
		all = append(all, l)
	}
	return all, nil
}

func closeAll(listeners []net.Listener) (err error) {
	for _, l := range listeners {
		err = errors.Join(err, l.Close())
	}
	return err
}

var hostName = regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$`)

// hosts returns the names and addresses under which browsers may reach the console.
func (c *Console) hosts() []string {
	machine, _ := os.Hostname() // without one, the addresses do
	hosts := []string{"localhost", "127.0.0.1", "::1", strings.ToLower(machine)}
	for _, address := range c.config.Addresses {
		host, _, _ := net.SplitHostPort(address) // it was listened at
		hosts = append(hosts, strings.ToLower(host))
	}
	hosts = slices.DeleteFunc(hosts, func(host string) bool { return !hostName.MatchString(host) && net.ParseIP(host) == nil })
	if slices.ContainsFunc(c.listeners, func(l net.Listener) bool { return l.Addr().(*net.TCPAddr).IP.IsUnspecified() }) {
		here, _ := networks.Here()
		for _, a := range here.Reachable() {
			hosts = append(hosts, a.IP.String())
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// URL returns the console's first address.
func (c *Console) URL() string {
	host, _, _ := net.SplitHostPort(c.config.Addresses[0])
	at := c.listeners[0].Addr().(*net.TCPAddr)
	if at.IP.IsUnspecified() {
		host, _ = os.Hostname()
	}
	_, port, _ := net.SplitHostPort(at.String())
	return "https://" + net.JoinHostPort(host, port) + "/"
}

// Link returns an address that signs one browser in as an administrator, until revoked returns
// true (nil: never).
func (c *Console) Link(revoked func() bool) string { return c.URL() + "link/" + c.gate.Link(revoked) }

// Close ends all connections, sessions and dialogs. Tasks that a dialog has started continue.
func (c *Console) Close() error {
	c.stop()
	err := c.http.Close()
	c.running.Wait()
	ended := make(chan struct{})
	go func() { c.dialogs.Wait(); close(ended) }()
	select {
	case <-ended:
	case <-time.After(closeTimeout):
	}
	return errors.Join(err, c.cluster.Close(), c.apiAdmin.Close())
}
