package daemon

import (
	"context"
	"log/slog"
	"sync"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/meta"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
)

// ownAdmin configures a client that administers the cluster through a metadata server in this
// process, with that server's authority.
func ownAdmin(env *cmdutil.Env, server *meta.Server, log *slog.Logger) admin.Config {
	part := server.Console()
	return admin.Config{Servers: []string{discovery.ServerAddress(server.ClientAddr())}, Root: env.Root(), Logger: log,
		Dial: func(...client.Option) (*admin.Conn, error) { return admin.NewConn(part.Connect("")) }}
}

// runTasks makes a service the worker of last resort for tasks while its metadata server leads. It
// does not depend on the console, which may be disabled.
func runTasks(env *cmdutil.Env, server *meta.Server, log *slog.Logger, r *Service) {
	part := server.Console()
	runner := admin.New(ownAdmin(env, server, log))
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { runner.RunTasks(ctx, part.HasTasks) })
	closeRest := r.Close
	r.Close = func() error {
		stop()
		running.Wait()
		_ = runner.Close() // it has only connections
		return closeRest()
	}
}
