package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
	"pstorage/meta/trust/transport"
)

// localServer is used if neither a cluster nor a server is named: it is the default address of
// `pstorage up`.
const localServer = "127.0.0.1"

// layout returns the cluster's folders on this machine.
func (a *app) layout() discovery.Layout { return discovery.Paths(a.prefix(), a.cluster) }

// addresses returns the addresses of the cluster's metadata servers for clients.
func (a *app) addresses() ([]string, error) {
	servers := a.servers
	if a.cluster != "" {
		if err := discovery.CheckName(a.cluster); err != nil {
			return nil, coded(exitUsage, err)
		}
	} else if len(servers) == 0 {
		servers = []string{localServer}
	}
	ctx, cancel := context.WithTimeout(context.Background(), a.timeout)
	defer cancel()
	addresses, err := discovery.Resolve(ctx, servers, a.layout())
	if errors.Is(err, discovery.ErrUnknown) {
		err = fmt.Errorf("%w; name one with -b HOST, or in that list", err)
	}
	switch {
	case errors.Is(err, discovery.ErrNotNow):
		return nil, coded(exitUnreachable, err)
	case err != nil:
		return nil, coded(exitUsage, err)
	}
	return addresses, nil
}

// follow returns a function that looks the addresses up again while no metadata server answers.
func (a *app) follow() func() ([]string, error) {
	if a.cluster == "" {
		return a.addresses
	}
	return discovery.Follow(a.servers, a.layout())
}

func (a *app) newClient() (*client.Client, error) {
	addresses, err := a.addresses()
	if err != nil {
		return nil, err
	}
	if a.cluster != "" {
		a.certificate(context.Background(), a.cluster, slog.New(slog.DiscardHandler)).renew(context.Background())
	}
	return client.New(addresses, client.WithNode(a.layout()), client.WithCluster(a.cluster), client.WithResolver(a.follow()), client.WithSilence(a.reportUnreachable))
}

// reportUnreachable tells the user what the command is waiting for, and records it for the final
// error message.
func (a *app) reportUnreachable(s client.Silence) {
	text := unreachableText(s)
	if len(s.Silent) == s.Known {
		text += pathOf(s.Silent)
	}
	text += a.fullMetadataDisks()
	if a.silence.Swap(text) == nil { // a command may have several clients
		fmt.Fprintf(a.err, "%s; waiting\n", text)
	}
}

// fullMetadataDisks names this host's metadata servers whose disks are full. Without a quorum no
// server can report that.
func (a *app) fullMetadataDisks() (text string) {
	all, _ := readServices(a.layout()) // it only adds a hint
	for _, s := range all {
		if s.Kind == "mds" && meta.DiskIsFull(s.Dir) {
			text += fmt.Sprintf("; the disk of metadata server %d on this host is full: free space in %s, then start mdsd", s.ID, s.Dir)
		}
	}
	return text
}

// unreachableText lists the metadata servers that do not answer, by the addresses that make-mds was
// given.
func unreachableText(s client.Silence) string {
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

// connectMeta implements app.connect.
func connectMeta(a *app) (metapb.MetaClient, io.Closer, error) {
	meta, err := a.newClient()
	if err != nil {
		return nil, nil, err
	}
	return meta, meta, nil
}

// connectTargets implements app.connectTargets.
func connectTargets(a *app) (targetpb.TargetsClient, io.Closer, error) {
	meta, err := a.newClient()
	if err != nil {
		return nil, nil, err
	}
	return meta, meta, nil
}

// connectHA implements app.connectHA.
func connectHA(a *app) (hapb.HAClient, io.Closer, error) {
	meta, err := a.newClient()
	if err != nil {
		return nil, nil, err
	}
	return hapb.NewHAClient(meta), meta, nil
}

// answers implements app.answers. A server that refuses this machine counts as running.
func answers(ctx context.Context, address string) bool {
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

func (a *app) certificate(ctx context.Context, cluster string, log *slog.Logger) certificate {
	paths := discovery.Paths(a.prefix(), cluster)
	file := trust.NewFile(paths, log)
	return certificate{file, &transport.Endpoint{Node: &trust.Node{Credentials: file.Credentials}, Log: log},
		func() ([]string, error) { return discovery.Resolve(ctx, a.servers, paths) }, log}
}

// machineIn returns a function that tells the node that this machine is in a cluster; nil: it has
// not joined.
func (a *app) machineIn(cluster string) func() []byte {
	file := trust.NewFile(discovery.Paths(a.prefix(), cluster), slog.New(slog.DiscardHandler))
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

// renew renews the certificate if it is due: the machine may have been off until it had expired. If
// that fails, the cluster says whether it is still good.
func (c certificate) renew(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, renewTime)
	defer cancel()
	if err := join.RenewIfDue(ctx, c.file, c.endpoint, c.servers); err != nil {
		c.log.Debug("the machine's certificate is not renewed", "error", err)
	}
}

// keep renews it whenever it is due, until the context ends.
func (c certificate) keep(ctx context.Context) {
	join.Keep(ctx, c.file, c.endpoint, c.servers, c.log)
}

// saveAddresses returns a function that saves the metadata servers' addresses for the next start,
// when a daemon has learned new ones.
func (a *app) saveAddresses(log *slog.Logger) func([]string) {
	return func(addresses []string) {
		if a.cluster == "" {
			return
		}
		if err := discovery.Learn(a.layout(), addresses); err != nil {
			log.Warn("the metadata servers' addresses cannot be kept", "error", err)
		}
	}
}
