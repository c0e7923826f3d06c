package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/cli/report"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
	"pstorage/meta/smallfile"
)

// reported are the commands whose output is in a report.
var reported = []string{
	"stat", "stat --json", "get-event", "get-event --json", "history --step 5m", "list-services -M", "get-config", "get-attr /", "ls -R", "list-nodes", "iscsi list", "iscsi account-list", "nbd exports", "shaman stat",
}

// maxLogEnd is how much of each log file of this machine is in a report.
const maxLogEnd = 1 << 20

// reportSockets is the folder of the sockets through which the daemons on this machine make
// reports.
func (a *app) reportSockets(cluster string) string {
	return filepath.Join(discovery.Paths(a.prefix(), cluster).Run, "report")
}

func (a *app) makeReportCommand() *cobra.Command {
	var name string
	cmd := &cobra.Command{
		Use: "make-report [-f FILE.tgz]", Short: "Collect what helps to find a fault, from all machines, into one file",
		Long: `Collect states, settings, events, logs, metrics and versions of the cluster and of all its daemons into one file, over the cluster's own connections.
Daemons that do not answer within --timeout are named. If the metadata servers do not answer, the report has what is on this machine.

It has no passwords, keys or data of volumes. It has names: of machines, volumes, files and initiators.`,
		Example: "  pstorage -c pcs1 make-report\n  pstorage -c pcs1 make-report -f /tmp/pcs1.tgz",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			title := fmt.Sprintf("pstorage-report-%s-%d", time.Now().Format("20060102"), os.Getpid())
			if name == "" {
				name = title + ".tgz"
			}
			lack, err := a.makeReport(cmd.Context(), name, title)
			if err != nil {
				return err
			}
			view := struct {
				File    string   `json:"file"`
				Missing []string `json:"missing"`
			}{name, append([]string{}, lack...)}
			return a.show(view, func(w io.Writer) error {
				for _, what := range lack {
					fmt.Fprintln(a.err, "missing:", what)
				}
				_, err := fmt.Fprintln(w, name)
				return err
			})
		},
	}
	cmd.Flags().StringVarP(&name, "file", "f", "", "`FILE` to write (default: pstorage-report-DATE-NUMBER.tgz in this folder)")
	return cmd
}

// makeReport writes a report to a file, which appears when it is whole, and returns what it lacks.
func (a *app) makeReport(ctx context.Context, name, title string) (lack []string, err error) {
	file, err := os.CreateTemp(filepath.Dir(name), "."+title+"-*")
	if err != nil {
		return nil, err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	g := report.Begin(file, title, a.timeout)
	g.Progress = func(done, total int) {
		if done%100 == 0 || done == total {
			fmt.Fprintf(a.err, "%d of %d daemons\n", done, total)
		}
	}
	a.addThisMachine(ctx, g)
	if err := a.addCluster(ctx, g); err != nil {
		g.Lacks("the cluster", err)
	}
	if lack, err = g.End(); err != nil {
		return nil, err
	}
	if err := errors.Join(ctx.Err(), file.Sync(), file.Close()); err != nil {
		return nil, err
	}
	if err := os.Rename(file.Name(), name); err != nil {
		return nil, err
	}
	return lack, smallfile.SyncDir(filepath.Dir(name))
}

// addThisMachine adds what can be had without the metadata servers.
func (a *app) addThisMachine(ctx context.Context, g *report.Gathering) {
	fmt.Fprintln(a.err, "this machine")
	l := a.layout()
	logs, _ := filepath.Glob(filepath.Join(l.Log, "*.log")) // the pattern is good
	for _, name := range append(logs, l.BootstrapList(), servicesFile(l), l.Networks(), l.Location(), l.HostID()) {
		if text, err := endOf(name); err == nil {
			g.Add("this-machine/"+filepath.Base(name), text)
		}
	}
	if text, err := report.Journal(); err == nil && len(text) > 0 {
		g.Add("this-machine/journal.txt", text)
	}
	if a.cluster != "" {
		g.Local(ctx, a.reportSockets(a.cluster))
	}
}

// endOf returns the last part of a file.
func endOf(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > maxLogEnd {
		if _, err := f.Seek(-maxLogEnd, io.SeekEnd); err != nil {
			return nil, err
		}
	}
	return io.ReadAll(io.LimitReader(f, maxLogEnd))
}

// addCluster adds what the metadata servers know, and the daemons on other machines.
func (a *app) addCluster(ctx context.Context, g *report.Gathering) error {
	meta, err := a.newClient()
	if err != nil {
		return err
	}
	defer meta.Close()
	servers, err := a.addresses()
	if err != nil {
		return err
	}
	fmt.Fprintln(a.err, "metadata servers")
	g.Servers(ctx, a.members(ctx, meta, servers), meta.At)
	for _, line := range reported {
		text, code := a.capture(ctx, strings.Fields(line))
		g.Add("cluster/"+strings.ReplaceAll(strings.ReplaceAll(line, " /", ""), " ", "-")+".txt", text)
		if code == exitUnreachable {
			return errors.New("no leading metadata server answers: there is only what is on this machine, and what the metadata servers say of themselves")
		}
	}
	fmt.Fprintln(a.err, "other daemons")
	g.Daemons(ctx, metapb.NewDaemonsClient(meta))
	return nil
}

// members returns the addresses of all metadata servers, as far as any of the known ones answers.
func (a *app) members(ctx context.Context, meta *client.Client, known []string) []string {
	ctx, cancel := context.WithTimeout(ctx, presentTime)
	defer cancel()
	for _, address := range known {
		if reply, err := metapb.NewMetaClient(meta.At(address)).Members(ctx, &metapb.MembersRequest{}); err == nil && len(reply.ClientAddresses) > 0 {
			return reply.ClientAddresses
		}
	}
	return slices.Clone(known)
}

// capture runs a command, and returns all that it prints.
func (a *app) capture(ctx context.Context, args []string) ([]byte, int) {
	var out bytes.Buffer
	inner := &app{
		in: strings.NewReader(""), out: &out, err: &out, env: a.env,
		connect: a.connect, connectTargets: a.connectTargets, askNetworks: a.askNetworks, connectHA: a.connectHA, answers: a.answers, hold: a.hold,
	}
	general := []string{"--timeout", a.timeout.String()}
	if a.cluster != "" {
		general = append(general, "--cluster", a.cluster)
	}
	if len(a.servers) > 0 {
		general = append(general, "--mds", strings.Join(a.servers, ","))
	}
	code := inner.run(ctx, append(general, args...))
	return out.Bytes(), code
}
