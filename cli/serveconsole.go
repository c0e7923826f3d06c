package cli

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/cli/console"
	"pstorage/cli/console/action"
	"pstorage/cli/console/view"
	"pstorage/meta"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
	"pstorage/meta/networks"
	"pstorage/meta/targetpb"
)

const (
	consolePort = 2580
	// consoleAuto, the default of --console, is the front networks; in a cluster without networks,
	// the metadata server's own address; and else loopback.
	consoleAuto = "auto"
	// diagnoseTime is enough for a client to find out which metadata servers are silent.
	diagnoseTime = 3 * time.Second
)

// consoleFlag is --console.
type consoleFlag []string

func (f *consoleFlag) add(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar((*[]string)(f), "console", []string{consoleAuto},
		"`ADDR` of the web console: IP[:PORT], or the name of a front network; several apart by commas; empty: none; auto: port 2580 in the front networks, or on loopback")
}

// check refuses what can never be an address. Names of networks are known only later.
func (f consoleFlag) check() error {
	for _, entry := range f {
		host, port, err := net.SplitHostPort(entry)
		if err != nil {
			host, port = entry, "0"
		}
		if _, err := strconv.ParseUint(port, 10, 16); err != nil || host == "" {
			return usagef("--console %s: must be IP, IP:PORT or the name of a front network (example: 127.0.0.1:%d)", entry, consolePort)
		}
	}
	return nil
}

// addresses returns where the console of a metadata server listens.
func (f consoleFlag) addresses(texts networks.Texts, mds string) (addresses []string, err error) {
	here, err := parseNetworks(texts)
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
			entries = []string{localServer}
		default:
			entries = []string{own}
		}
	}
	if addresses, err = here.onFront(entries, consolePort); err != nil {
		return nil, err
	}
	for i := range addresses {
		if addresses[i], err = withPort(addresses[i], consolePort); err != nil {
			return nil, err
		}
	}
	return addresses, nil
}

// webConsole describes the console of a metadata server in this process.
type webConsole struct {
	at        consoleFlag
	server    *meta.Server
	cluster   string
	flags     []string // by which commands on this machine find the cluster
	frontEnds []view.FrontEnd
	link      bool // the daemon prints a link that signs in, and not only the address
}

// serveConsole adds a console to a running service. If it cannot, it only says so: the cluster
// needs its metadata server more than the console.
func (a *app) serveConsole(w webConsole, log *slog.Logger, r *running) {
	if len(w.at) == 0 {
		return
	}
	part := w.server.Console()
	commands := &consoleCommands{app: a, part: part, flags: w.flags}
	addresses, err := w.at.addresses(part.Networks(), w.server.ClientAddr())
	var served *console.Console
	if err == nil {
		served, err = console.Start(console.Config{Addresses: addresses, Server: part, Run: commands.run, Diagnose: commands.diagnose, FrontEnds: w.frontEnds,
			Site: action.Site{Flags: w.flags, Cluster: w.cluster, MDS: discovery.ServerAddress(w.server.ClientAddr())}, Version: version, Logger: log})
	}
	if err != nil {
		log.Warn("there is no web console; everything else runs. --console ADDR gives it another address", "error", err)
		return
	}
	part.Offer(served.Link)
	if r.console = served.URL(); w.link {
		r.console = served.Link(nil)
	}
	closeRest := r.close
	r.close = func() error { return errors.Join(served.Close(), closeRest()) }
}

// consoleCommands runs commands for a console, in this process.
type consoleCommands struct {
	app   *app
	part  *meta.Console
	flags []string
}

// run implements action.Runner. The command has a terminal, behind which is the browser.
func (c *consoleCommands) run(ctx context.Context, command action.Command) int {
	connect := func(a *app) (*client.Client, error) {
		return c.part.Connect(command.User, client.WithSilence(a.reportUnreachable))
	}
	a := &app{in: strings.NewReader(""), out: command.Out, err: command.Err, env: c.app.env, interactive: true, ask: command.Ask, answers: answers, hold: holdVolumes}
	a.askPassword = func() []byte {
		if len(command.Secrets) == 0 {
			return nil
		}
		next := command.Secrets[0]
		command.Secrets = command.Secrets[1:]
		return []byte(next)
	}
	a.connect = func(a *app) (metapb.MetaClient, io.Closer, error) {
		meta, err := connect(a)
		return meta, meta, err
	}
	a.connectTargets = func(a *app) (targetpb.TargetsClient, io.Closer, error) {
		meta, err := connect(a)
		return meta, meta, err
	}
	a.connectHA = func(a *app) (hapb.HAClient, io.Closer, error) {
		meta, err := connect(a)
		return hapb.NewHAClient(meta), meta, err
	}
	a.askNetworks = func(context.Context, *app) (networks.Texts, error) { return c.part.Networks(), nil }
	return a.run(ctx, append(c.flags[:len(c.flags):len(c.flags)], command.Args...))
}

// diagnose returns, in the words of commands, why the metadata servers do not answer; empty if they
// do.
func (c *consoleCommands) diagnose(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, diagnoseTime)
	defer cancel()
	silence := make(chan client.Silence, 1)
	meta, err := c.part.Connect("", client.WithSilence(func(s client.Silence) { silence <- s; cancel() }))
	if err != nil {
		return err.Error()
	}
	defer meta.Close()
	_, err = meta.Lookup(ctx, &metapb.LookupRequest{Path: "/"})
	select {
	case s := <-silence:
		return unreachableText(s)
	default:
	}
	if err != nil {
		return "none of the metadata servers leads"
	}
	return ""
}
