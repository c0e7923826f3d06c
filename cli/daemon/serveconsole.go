package daemon

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/console"
	"pstorage/admin/console/action"
	"pstorage/admin/console/view"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/invite"
	"pstorage/internal/catalog"
	"pstorage/meta"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/meta/networks"
)

const (
	consolePort = 2580
	// consoleAuto, the default of --console, is the front networks; in a cluster without networks,
	// the metadata server's own address; and else loopback.
	consoleAuto = "auto"
)

// consoleFlag is --console.
type consoleFlag []string

func (f *consoleFlag) add(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar((*[]string)(f), "console", []string{consoleAuto},
		"serve the web console at `ADDR`, a comma-separated list of IP[:PORT] or front network names; \"auto\" uses port 2580 "+
			"on the front networks or on loopback, and an empty value disables the console")
}

func (f consoleFlag) isAuto() bool { return len(f) == 1 && f[0] == consoleAuto }

// Check refuses what can never be an address. Names of networks are known only later.
func (f consoleFlag) Check() error {
	for _, entry := range f {
		host, port, err := net.SplitHostPort(entry)
		if err != nil {
			host, port = entry, "0"
		}
		if _, err := strconv.ParseUint(port, 10, 16); err != nil || host == "" {
			return cmdutil.Usagef("--console %s: must be IP, IP:PORT or the name of a front network, such as 127.0.0.1:%d", entry, consolePort)
		}
	}
	return nil
}

// Addresses returns where the console of a metadata server listens.
func (f consoleFlag) Addresses(l discovery.Layout, texts networks.Texts, mds string) (addresses []string, err error) {
	here, err := admin.HostNetworks(l, texts)
	if err != nil {
		return nil, err
	}
	entries := []string(f)
	if f.isAuto() {
		own, _, _ := net.SplitHostPort(mds) // it is listened at
		switch {
		case texts.Front != "":
			entries = []string{networks.All}
		case texts.Back != "":
			entries = []string{admin.LocalServer}
		default:
			entries = []string{own}
		}
	}
	if addresses, err = here.OnFront(entries, consolePort); err != nil {
		return nil, err
	}
	for i := range addresses {
		if addresses[i], err = cmdutil.WithPort(addresses[i], consolePort); err != nil {
			return nil, err
		}
	}
	return addresses, nil
}

// consoleOptions are all flags of the console.
type consoleOptions struct {
	at          consoleFlag
	certificate console.CertificateFiles
}

func (o *consoleOptions) add(cmd *cobra.Command) {
	o.at.add(cmd)
	cmd.Flags().StringVar(&o.certificate.Certificate, "console-cert", "",
		"serve the console and the API with the certificate chain in this PEM `FILE`, which is reloaded when it changes "+
			"(default: a certificate from the cluster's CA)")
	cmd.Flags().StringVar(&o.certificate.Key, "console-key", "", "PEM `FILE` with the private key for --console-cert (default: the same file)")
}

// check does not read the certificate, because a failed renewal must not stop a metadata server.
func (o *consoleOptions) check() error {
	if o.certificate.Certificate == "" && o.certificate.Key != "" {
		return cmdutil.Usagef("--console-key requires --console-cert")
	}
	o.certificate.Key = cmp.Or(o.certificate.Key, o.certificate.Certificate)
	return o.at.Check()
}

// webConsole describes the console of a metadata server in this process.
type webConsole struct {
	consoleOptions
	server    *meta.Server
	cluster   string
	flags     []string // by which commands on this machine find the cluster
	frontEnds []view.FrontEnd
	link      bool // the daemon prints a link that signs in, and not only the address
}

// serveConsole adds a console to a running service. If it cannot, it keeps trying: the cluster
// needs its metadata server more than the console.
func serveConsole(ctx context.Context, env *cmdutil.Env, w webConsole, h Runtime, r *Service) {
	if len(w.at) == 0 {
		return
	}
	var running atomic.Pointer[console.Console]
	var warn sync.Once
	others := siblings{commands: []string{daemons.MetadataServer, "up"}}
	r.closeFirst(h.upkeep.start("console", portAdvice+", or choose another address with --console; the REST API is down too", func() (func() error, error) {
		served, addresses, err := w.start(env, h.Logger)
		if err != nil {
			warn.Do(func() { h.Logger.Warn("cannot start the web console; continuing without it", "error", err) })
			if w.at.isAuto() { // several metadata servers on one host share the default port
				err = others.filter(err)
			}
			return nil, err
		}
		running.Store(served)
		h.watchAddresses(ctx, "console", addresses...)
		h.upkeep.watch(ctx, time.Second, func() *metapb.HostProblem { return consoleCertificateProblem(served) })
		return served.Close, nil
	}))
	if served := running.Load(); served != nil {
		if r.console = served.URL(); w.link {
			r.console = served.Link(nil)
		}
	}
}

func (w webConsole) start(env *cmdutil.Env, log *slog.Logger) (*console.Console, []string, error) {
	part, mds := w.server.Console(), discovery.ServerAddress(w.server.ClientAddr())
	hint := func(s client.Silence) string {
		return host.UnreachableHint(&cmdutil.Env{Getenv: env.Getenv, Cluster: w.cluster}, s)
	}
	addresses, err := w.at.Addresses(discovery.Paths(env.Root(), w.cluster), part.Networks(), w.server.ClientAddr())
	if err != nil {
		return nil, nil, err
	}
	served, err := console.Start(console.Config{
		Addresses: addresses, Server: part, Certificate: w.certificate, FrontEnds: w.frontEnds, Version: cmdutil.Version, Logger: log,
		Admin: admin.Config{Servers: []string{mds}, Root: env.Root(), Hint: hint},
		Site:  action.Site{Flags: w.flags, Cluster: w.cluster, Invite: w.inviter(env)},
	})
	if err == nil {
		part.Offer(served.Link)
	}
	return served, addresses, err
}

// inviter returns the function by which the console creates a token for new hosts.
func (w webConsole) inviter(env *cmdutil.Env) func(context.Context, *admin.Client) (action.Invitation, error) {
	return func(ctx context.Context, client *admin.Client) (action.Invitation, error) {
		i, err := invite.CreateWithoutKey(ctx, &cmdutil.Env{Getenv: env.Getenv, Cluster: w.cluster}, client)
		if err != nil {
			return action.Invitation{}, err
		}
		return action.Invitation{Token: i.Token, ID: i.ID, Validity: invite.DefaultValidity, NeedsKey: i.NeedsKey()}, nil
	}
}

func consoleCertificateProblem(served *console.Console) *metapb.HostProblem {
	what := served.CertificateProblem()
	if what == "" {
		return nil
	}
	return &metapb.HostProblem{Code: catalog.ConsoleCertificate.String(), What: daemons.Literal(what),
		Advice: "renew or correct the files of --console-cert and --console-key, which are reloaded automatically"}
}
