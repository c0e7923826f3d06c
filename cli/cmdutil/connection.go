package cmdutil

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
)

// Layout returns the cluster's directories on this machine.
func (env *Env) Layout() discovery.Layout { return discovery.Paths(env.Root(), env.Cluster) }

// Answers implements Env.Answers. A server that refuses this machine counts as running.
func Answers(ctx context.Context, address string) bool {
	_, err := client.Ask(ctx, address)
	return err == nil || status.Code(err) == codes.Unauthenticated
}

// SaveAddresses returns a function that saves the metadata servers' addresses for the next start,
// when a daemon has learned new ones.
func (env *Env) SaveAddresses(cluster string, log *slog.Logger) func([]string) {
	return func(addresses []string) {
		if cluster == "" {
			return
		}
		if err := discovery.Learn(discovery.Paths(env.Root(), cluster), addresses); err != nil {
			log.Warn("cannot save the metadata server addresses", "error", err)
		}
	}
}

// Forever is how long writes wait for room unless something else is asked for. It can be added to a
// time.
const Forever = 100 * 365 * 24 * time.Hour

// Closers closes what a service consists of, the last first.
type Closers []func() error

// Add adds a function for Close to call.
func (c *Closers) Add(f func() error) { *c = append(*c, f) }

// Close calls all functions, and joins their errors.
func (c *Closers) Close() error {
	var errs []error
	for i := range slices.Backward(*c) {
		errs = append(errs, (*c)[i]())
	}
	return errors.Join(errs...)
}

// Admin returns the client of the cluster that the flags name now. Close closes it.
func (env *Env) Admin() *admin.Client {
	env.mu.Lock()
	defer env.mu.Unlock()
	key := fmt.Sprint(env.Cluster, env.Servers, env.Timeout) // some commands learn their cluster late
	if env.clients[key] != nil {
		return env.clients[key]
	}
	config := admin.Config{
		Cluster: env.Cluster, Servers: env.Servers, Root: env.Root(), Timeout: env.Timeout, Dial: env.Dial, Networks: env.Networks,
		Notify: func(n admin.Notice) {
			if env.WarnLast && n.Kind == admin.Warning {
				env.warnings = append(env.warnings, n.Text)
			} else if !env.Quiet {
				fmt.Fprintln(env.Err, n)
			}
		},
		// Otherwise a command that waits for chunk servers, or loses writes, would be silent.
		Logger: slog.New(env.LogHandler(env.Err, slog.LevelWarn)),
	}
	if err := env.errAmbiguous(); err != nil {
		config.Dial = func(...client.Option) (*admin.Conn, error) { return nil, err }
	}
	env.warnOfBypass()
	if env.Hint != nil {
		config.Hint = func(s client.Silence) string { return env.Hint(env, s) }
	}
	if env.clients == nil {
		env.clients = map[string]*admin.Client{}
	}
	env.clients[key] = admin.New(config)
	return env.clients[key]
}

// Close prints the warnings that were held back, and closes the connections.
func (env *Env) Close() {
	env.Warn(env.warnings)
	env.mu.Lock()
	defer env.mu.Unlock()
	for _, c := range env.clients {
		c.Close()
	}
}
