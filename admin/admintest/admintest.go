// Package admintest runs a cluster in the process of a test, and connects admin clients to it.
package admintest

import (
	"slices"
	"sync"
	"testing"

	"pstorage/admin"
	"pstorage/backup/repo"
	"pstorage/itest/harness/inprocess"
	"pstorage/meta"
	"pstorage/meta/client"
)

// Each backup operation opens its repository, which would take most of the time of a test.
func init() { repo.WeakenKeysForTests() }

// Cluster is a running cluster that ends with its test.
type Cluster struct {
	*inprocess.Cluster
	// Admin is a client of the cluster.
	Admin *admin.Client

	t       testing.TB
	mu      sync.Mutex
	notices []string
}

// Start starts a metadata server and that many chunk servers, each on a host of its own. Tests that
// write no data need none. The options modify the metadata server's configuration.
func Start(t testing.TB, chunkServers int, options ...func(*meta.Config)) *Cluster {
	t.Helper()
	cluster, err := inprocess.Start(t.Context(), t.TempDir(), chunkServers, nil, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cluster.Close(); err != nil {
			t.Error(err)
		}
	})
	c := &Cluster{Cluster: cluster, t: t}
	c.Admin = c.NewClient(nil)
	return c
}

// Dial connects to the cluster. It is a value for admin.Config.Dial.
func (c *Cluster) Dial(options ...client.Option) (*admin.Conn, error) {
	return admin.NewConn(client.New(c.MDS(), options...))
}

// NewClient returns another client, as if on another host. If wrap is not nil, it may replace
// services of the connection to inject faults.
func (c *Cluster) NewClient(wrap func(*admin.Conn)) *admin.Client {
	dial := func(options ...client.Option) (*admin.Conn, error) {
		conn, err := c.Dial(options...)
		if err == nil && wrap != nil {
			wrap(conn)
		}
		return conn, err
	}
	a := admin.New(admin.Config{Root: c.t.TempDir(), Dial: dial, Notify: func(n admin.Notice) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.notices = append(c.notices, n.String())
	}})
	c.t.Cleanup(func() { a.Close() })
	return a
}

// Notices returns the notices of all clients so far.
func (c *Cluster) Notices() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.notices)
}
