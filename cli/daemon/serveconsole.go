package daemon

import (
	"cmp"
	"errors"
	"log/slog"
	"net"
	"os"
	"strconv"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/console"
	"pstorage/admin/console/action"
	"pstorage/admin/console/view"
	"pstorage/admin/report"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/meta"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/meta/monitoring/health"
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
	if len(f) == 1 && f[0] == consoleAuto {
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
	self      *report.Process // reports problems of the certificate; nil: the server is the only one, and does
	link      bool            // the daemon prints a link that signs in, and not only the address
}

// serveConsole adds a console to a running service. If it cannot, it only says so: the cluster
// needs its metadata server more than the console.
func serveConsole(env *cmdutil.Env, w webConsole, log *slog.Logger, r *Service) {
	if len(w.at) == 0 {
		return
	}
	part, mds := w.server.Console(), discovery.ServerAddress(w.server.ClientAddr())
	hint := func(s client.Silence) string {
		return host.UnreachableHint(&cmdutil.Env{Getenv: env.Getenv, Cluster: w.cluster}, s)
	}
	addresses, err := w.at.Addresses(discovery.Paths(env.Root(), w.cluster), part.Networks(), w.server.ClientAddr())
	var served *console.Console
	if err == nil {
		served, err = console.Start(console.Config{
			Addresses: addresses, Server: part, Certificate: w.certificate, FrontEnds: w.frontEnds, Version: cmdutil.Version, Logger: log,
			Admin: admin.Config{Servers: []string{mds}, Root: env.Root(), Hint: hint},
			Site:  action.Site{Flags: w.flags, Cluster: w.cluster, MDS: mds},
		})
	}
	if err != nil {
		log.Warn("cannot start the web console; continuing without it (use --console to choose another address)", "error", err)
		return
	}
	part.Offer(served.Link)
	w.reportCertificate(part, served)
	if r.console = served.URL(); w.link {
		r.console = served.Link(nil)
	}
	closeRest := r.Close
	r.Close = func() error { return errors.Join(served.Close(), closeRest()) }
}

// reportCertificate makes the problems of the administrator's certificate a condition.
func (w webConsole) reportCertificate(part *meta.Console, served *console.Console) {
	const advice = "renew or correct the files of --console-cert and --console-key, which are reloaded automatically"
	if w.self != nil {
		w.self.AddFindings(func(v *metapb.Vitals) {
			if what := served.CertificateProblem(); what != "" {
				v.Problems = append(v.Problems, &metapb.HostProblem{Code: daemons.ConsoleCertificate, What: daemons.Literal(what), Advice: advice})
			}
		})
		return
	}
	here, _ := os.Hostname() // it is only for people
	part.Watch(func(_ *fsm.View, add func(health.Condition)) {
		if what := served.CertificateProblem(); what != "" {
			add(health.Condition{Code: daemons.ConsoleCertificate, Severity: health.Warning, Kind: health.Host, Object: here,
				What: "{has|have} " + daemons.Literal(what), Advice: advice})
		}
	})
}
