package daemon

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/console"
	"pstorage/admin/console/action"
	"pstorage/admin/console/view"
	"pstorage/cli/cmdutil"
	"pstorage/meta"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
	"pstorage/meta/networks"
)

const (
	consolePort = 2580
	// ConsoleAuto, the default of --console, is the front networks; in a cluster without networks,
	// the metadata server's own address; and else loopback.
	ConsoleAuto = "auto"
	// diagnoseTime is enough for a client to find out which metadata servers are silent.
	diagnoseTime = 3 * time.Second
)

// ConsoleFlag is --console.
type ConsoleFlag []string

func (f *ConsoleFlag) add(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar((*[]string)(f), "console", []string{ConsoleAuto},
		"`ADDR` of the web console: IP[:PORT], or the name of a front network; several apart by commas; empty: none; auto: port 2580 in the front networks, or on loopback")
}

// Check refuses what can never be an address. Names of networks are known only later.
func (f ConsoleFlag) Check() error {
	for _, entry := range f {
		host, port, err := net.SplitHostPort(entry)
		if err != nil {
			host, port = entry, "0"
		}
		if _, err := strconv.ParseUint(port, 10, 16); err != nil || host == "" {
			return cmdutil.Usagef("--console %s: must be IP, IP:PORT or the name of a front network (example: 127.0.0.1:%d)", entry, consolePort)
		}
	}
	return nil
}

// Addresses returns where the console of a metadata server listens.
func (f ConsoleFlag) Addresses(texts networks.Texts, mds string) (addresses []string, err error) {
	here, err := admin.ParseNetworks(texts)
	if err != nil {
		return nil, err
	}
	entries := []string(f)
	if len(f) == 1 && f[0] == ConsoleAuto {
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

// webConsole describes the console of a metadata server in this process.
type webConsole struct {
	at        ConsoleFlag
	server    *meta.Server
	cluster   string
	flags     []string // by which commands on this machine find the cluster
	frontEnds []view.FrontEnd
	link      bool // the daemon prints a link that signs in, and not only the address
}

// serveConsole adds a console to a running service. If it cannot, it only says so: the cluster
// needs its metadata server more than the console.
func serveConsole(env *cmdutil.Env, w webConsole, log *slog.Logger, r *Service) {
	if len(w.at) == 0 {
		return
	}
	part := w.server.Console()
	commands := &consoleCommands{env: env, part: part, flags: w.flags}
	addresses, err := w.at.Addresses(part.Networks(), w.server.ClientAddr())
	var served *console.Console
	if err == nil {
		served, err = console.Start(console.Config{Addresses: addresses, Server: part, Run: commands.run, Diagnose: commands.diagnose, FrontEnds: w.frontEnds,
			Site: action.Site{Flags: w.flags, Cluster: w.cluster, MDS: discovery.ServerAddress(w.server.ClientAddr())}, Version: cmdutil.Version, Logger: log})
	}
	if err != nil {
		log.Warn("there is no web console; everything else runs. --console ADDR gives it another address", "error", err)
		return
	}
	part.Offer(served.Link)
	if r.console = served.URL(); w.link {
		r.console = served.Link(nil)
	}
	closeRest := r.Close
	r.Close = func() error { return errors.Join(served.Close(), closeRest()) }
}

// consoleCommands runs commands for a console, in this process.
type consoleCommands struct {
	env   *cmdutil.Env
	part  *meta.Console
	flags []string
}

// run implements action.Runner. The command has a terminal, behind which is the browser.
func (c *consoleCommands) run(ctx context.Context, command action.Command) int {
	env := &cmdutil.Env{In: strings.NewReader(""), Out: command.Out, Err: command.Err, Getenv: c.env.Getenv, Interactive: true, Ask: command.Ask, Answers: cmdutil.Answers}
	env.AskPassword = func() []byte {
		if len(command.Secrets) == 0 {
			return nil
		}
		next := command.Secrets[0]
		command.Secrets = command.Secrets[1:]
		return []byte(next)
	}
	env.Dial = func(options ...client.Option) (*admin.Conn, error) {
		return admin.NewConn(c.part.Connect(command.User, options...))
	}
	env.Networks = c.part.Networks
	return c.env.Execute(ctx, env, append(c.flags[:len(c.flags):len(c.flags)], command.Args...))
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
		return admin.UnreachableText(s)
	default:
	}
	if err != nil {
		return "none of the metadata servers leads"
	}
	return ""
}
