package cmdutil

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
	"pstorage/meta/trust/transport"
)

// WithClient is withMeta for commands that need other services of the metadata servers.
func (env *Env) WithClient(cmd *cobra.Command, f func(context.Context, *client.Client) error) error {
	return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		c, ok := meta.(*client.Client)
		if !ok {
			return errors.ErrUnsupported
		}
		return f(ctx, c)
	})
}

const (
	// TargetWait is how long start and stop wait for the target by default.
	TargetWait = 30 * time.Second
	// TargetPoll is how often they poll its state.
	TargetPoll = 200 * time.Millisecond
	// LogoutTime is how long it may take until the metadata servers know of a logout.
	LogoutTime = time.Second
	// FailureTime is how long a target that is reported as failed may still take to come up.
	FailureTime = 5 * time.Second
)

func Pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// PresentTime is how long a metadata server may take to answer that it runs.
const PresentTime = 3 * time.Second

// PollEvery is how often a command that waits asks for the progress.
const PollEvery = time.Second

// LocalServer is used if neither a cluster nor a server is named: it is the default address of
// `pstorage up`.
const LocalServer = "127.0.0.1"

// Layout returns the cluster's folders on this machine.
func (env *Env) Layout() discovery.Layout { return discovery.Paths(env.Root(), env.Cluster) }

// Addresses returns the addresses of the cluster's metadata servers for clients.
func (env *Env) Addresses() ([]string, error) {
	servers := env.Servers
	if env.Cluster != "" {
		if err := discovery.CheckName(env.Cluster); err != nil {
			return nil, Coded(ExitUsage, err)
		}
	} else if len(servers) == 0 {
		servers = []string{LocalServer}
	}
	ctx, cancel := context.WithTimeout(context.Background(), env.Timeout)
	defer cancel()
	addresses, err := discovery.Resolve(ctx, servers, env.Layout())
	if errors.Is(err, discovery.ErrUnknown) {
		err = fmt.Errorf("%w; name one with -b HOST, or in that list", err)
	}
	switch {
	case errors.Is(err, discovery.ErrNotNow):
		return nil, Coded(ExitUnreachable, err)
	case err != nil:
		return nil, Coded(ExitUsage, err)
	}
	return addresses, nil
}

// Follow returns a function that looks the addresses up again while no metadata server answers.
func (env *Env) Follow() func() ([]string, error) {
	if env.Cluster == "" {
		return env.Addresses
	}
	return discovery.Follow(env.Servers, env.Layout())
}

func (env *Env) NewClient() (*client.Client, error) {
	addresses, err := env.Addresses()
	if err != nil {
		return nil, err
	}
	if env.Cluster != "" {
		env.Certificate(context.Background(), env.Cluster, slog.New(slog.DiscardHandler)).Renew(context.Background())
	}
	return client.New(addresses, client.WithNode(env.Layout()), client.WithCluster(env.Cluster), client.WithResolver(env.Follow()), client.WithSilence(env.ReportUnreachable))
}

// ReportUnreachable tells the user what the command is waiting for, and records it for the final
// error message.
func (env *Env) ReportUnreachable(s client.Silence) {
	text := UnreachableText(s)
	if env.Hint != nil {
		text += env.Hint(env, s)
	}
	if env.Silence.Swap(text) == nil { // a command may have several clients
		fmt.Fprintf(env.Err, "%s; waiting\n", text)
	}
}

// UnreachableText lists the metadata servers that do not answer, by the addresses that make-mds was
// given.
func UnreachableText(s client.Silence) string {
	names := make([]string, len(s.Silent))
	for i, address := range s.Silent {
		names[i] = discovery.ServerAddress(address)
	}
	silent := strings.Join(names, ", ")
	switch {
	case s.Known == 1:
		return fmt.Sprintf("the metadata server at %s does not answer", silent)
	case len(s.Silent) == s.Known:
		return fmt.Sprintf("none of the %d metadata servers answers (%s)", s.Known, silent)
	}
	return fmt.Sprintf("%d of %d metadata servers do not answer (%s): the cluster goes on when more than half of them do", len(s.Silent), s.Known, silent)
}

// ConnectMeta implements app.connect.
func ConnectMeta(env *Env) (metapb.MetaClient, io.Closer, error) {
	meta, err := env.NewClient()
	if err != nil {
		return nil, nil, err
	}
	return meta, meta, nil
}

// ConnectTargets implements app.connectTargets.
func ConnectTargets(env *Env) (targetpb.TargetsClient, io.Closer, error) {
	meta, err := env.NewClient()
	if err != nil {
		return nil, nil, err
	}
	return meta, meta, nil
}

// ConnectHA implements app.connectHA.
func ConnectHA(env *Env) (hapb.HAClient, io.Closer, error) {
	meta, err := env.NewClient()
	if err != nil {
		return nil, nil, err
	}
	return hapb.NewHAClient(meta), meta, nil
}

// Answers implements app.answers. A server that refuses this machine counts as running.
func Answers(ctx context.Context, address string) bool {
	_, err := client.Ask(ctx, address)
	return err == nil || status.Code(err) == codes.Unauthenticated
}

// certificate is this machine's for a cluster, if it has one.
type certificate struct {
	file     *trust.File
	endpoint *transport.Endpoint
	servers  func() ([]string, error)
	log      *slog.Logger
}

func (env *Env) Certificate(ctx context.Context, cluster string, log *slog.Logger) certificate {
	paths := discovery.Paths(env.Root(), cluster)
	file := trust.NewFile(paths, log)
	return certificate{file, &transport.Endpoint{Node: &trust.Node{Credentials: file.Credentials}, Log: log},
		func() ([]string, error) { return discovery.Resolve(ctx, env.Servers, paths) }, log}
}

// MachineIn returns a function that tells the node that this machine is in a cluster; nil: it has
// not joined.
func (env *Env) MachineIn(cluster string) func() []byte {
	file := trust.NewFile(discovery.Paths(env.Root(), cluster), slog.New(slog.DiscardHandler))
	return func() []byte {
		c, err := file.Credentials()
		if err != nil {
			return nil
		}
		return c.Identity.Node[:]
	}
}

// renewTime is how long a command or a daemon waits, when it starts, for a certificate that is due.
const renewTime = 5 * time.Second

// Renew renews the certificate if it is due: the machine may have been off until it had expired. If
// that fails, the cluster says whether it is still good.
func (c certificate) Renew(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, renewTime)
	defer cancel()
	if err := join.RenewIfDue(ctx, c.file, c.endpoint, c.servers); err != nil {
		c.log.Debug("the machine's certificate is not renewed", "error", err)
	}
}

// Keep renews it whenever it is due, until the context ends.
func (c certificate) Keep(ctx context.Context) {
	join.Keep(ctx, c.file, c.endpoint, c.servers, c.log)
}

// SaveAddresses returns a function that saves the metadata servers' addresses for the next start,
// when a daemon has learned new ones.
func (env *Env) SaveAddresses(log *slog.Logger) func([]string) {
	return func(addresses []string) {
		if env.Cluster == "" {
			return
		}
		if err := discovery.Learn(env.Layout(), addresses); err != nil {
			log.Warn("the metadata servers' addresses cannot be kept", "error", err)
		}
	}
}

// Expires tells when the machine's certificate expires, if it has one.
func (c certificate) Expires() (time.Time, bool) {
	now, err := c.file.Credentials()
	if err != nil {
		return time.Time{}, false
	}
	return now.Certificate.NotAfter, true
}

// Forever is how long writes wait for room unless something else is asked for. It can be added to a
// time.
const Forever = 100 * 365 * 24 * time.Hour

// Closers closes what a service consists of, the last first.
type Closers []func() error

func (c *Closers) Add(f func() error) { *c = append(*c, f) }

func (c *Closers) Close() error {
	var errs []error
	for i := len(*c) - 1; i >= 0; i-- {
		errs = append(errs, (*c)[i]())
	}
	return errors.Join(errs...)
}

const (
	// HoldTries is how often the command tries to open volumes that no client has open. Other clients
	// may open and close them meanwhile.
	HoldTries = 4
	// FlushTries is how often a snapshot is requested, with five seconds for each try, while the
	// clients are not ready or are still flushing earlier writes. flushTime limits all tries together.
	FlushTries = 12
	FlushTime  = time.Minute
	// holdOpenTime limits the opening of one volume, as another client may have opened it by now.
	holdOpenTime = 10 * time.Second
)

// Busy reports whether another client has the lease by now.
func Busy(err error) bool {
	return status.Code(err) == codes.Unavailable || errors.Is(err, context.DeadlineExceeded)
}

// NewBlockClient returns a client for this command alone. Its warnings are printed: otherwise a
// command that waits for chunk servers would be silent, and nobody would hear of lost writes.
func (env *Env) NewBlockClient(meta metapb.MetaClient) (*blockstore.Client, error) {
	return env.NewBlockClientAs(meta, blockstore.Identity{ID: uuid.New(), Incarnation: 1})
}

// NewBlockClientAs is newBlockClient with a name that the caller knows.
func (env *Env) NewBlockClientAs(meta metapb.MetaClient, identity blockstore.Identity) (*blockstore.Client, error) {
	host, err := env.ThisHost()
	if err != nil {
		return nil, err
	}
	log := slog.New(slog.NewTextHandler(env.Err, &slog.HandlerOptions{Level: slog.LevelWarn}))
	return blockstore.New(blockstore.Config{Meta: meta, Identity: identity, Host: host.Name, Logger: log})
}

// HoldVolumes implements app.hold. The caller closes the result, even if there is an error. After
// that, the next client to open these volumes has nothing to reconcile.
func HoldVolumes(ctx context.Context, env *Env, meta metapb.MetaClient, paths []string) (io.Closer, error) {
	client, err := env.NewBlockClient(meta)
	if err != nil {
		return nil, err
	}
	for _, path := range paths {
		opening, cancel := context.WithTimeout(ctx, holdOpenTime)
		_, err := client.Open(opening, path, blockstore.OpenOptions{ReadOnly: true})
		cancel()
		if err != nil {
			return client, err
		}
	}
	return client, nil
}
