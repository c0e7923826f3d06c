// Package admintest runs a cluster in the process of a test, and connects admin clients to it.
package admintest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/inprocess"
	"pstorage/meta"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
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

// Go runs a function, such as a worker, until stop is called or the test ends.
func (c *Cluster) Go(run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	stop = func() { cancel(); running.Wait() }
	c.t.Cleanup(stop)
	return stop
}

// StartWorker starts a front end that runs tasks, scheduled backups and mirrors.
func (c *Cluster) StartWorker(host string) (stop func()) {
	a := c.NewClient(nil)
	handlers := a.BackupHandlers(admin.OpenRepository)
	maps.Copy(handlers, a.TaskHandlers())
	handlers[mirrorpb.JobKind] = a.MirrorHandler()
	return c.Go(func(ctx context.Context) { a.RunJobs(ctx, host, handlers) })
}

// Register creates and registers a repository in a new directory, which it returns.
func (c *Cluster) Register(name, password string) (directory string) {
	c.t.Helper()
	o := admin.RepositoryOptions{Name: name, Password: []byte(password)}
	o.Location.URL = c.t.TempDir()
	_, err := admin.InitRepository(c.t.Context(), o)
	if err == nil {
		_, err = c.Admin.Register(c.t.Context(), admin.Registration{RepositoryOptions: o})
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return o.Location.URL
}

// AwaitTask returns a task once it has finished.
func (c *Cluster) AwaitTask(id string) (task views.Task) {
	c.t.Helper()
	eventually.Succeeds(c.t, time.Minute, func() (err error) {
		if task, err = c.Admin.Task(c.t.Context(), id); err == nil && task.Finished == nil {
			err = fmt.Errorf("the task has not finished: %+v", task)
		}
		return err
	})
	return task
}

// Notices returns the notices of all clients so far.
func (c *Cluster) Notices() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.notices)
}

// ReportWornDisk reports that the disk sda of a host has a S.M.A.R.T. warning, and waits until the
// cluster lists it.
func (c *Cluster) ReportWornDisk(host string) {
	c.t.Helper()
	eventually.Succeeds(c.t, time.Minute, func() error {
		return c.Admin.Call(c.t.Context(), func(ctx context.Context, conn *admin.Conn) error {
			smart := &metapb.Smart{State: metapb.Smart_WARN, Findings: []string{"95% of the rated endurance is used"}, CheckedUnix: 1}
			_, err := metapb.NewDisksClient(conn.Client).ReportDisks(ctx, &metapb.ReportDisksRequest{Host: host, Disks: []*metapb.Disk{{Name: "sda", Smart: smart}}})
			if err != nil {
				return err
			}
			status, err := conn.Meta.Status(ctx, &metapb.StatusRequest{Clients: true})
			if err == nil && len(status.Disks) == 0 {
				err = errors.New("the disk is not listed yet")
			}
			return err
		})
	})
}
