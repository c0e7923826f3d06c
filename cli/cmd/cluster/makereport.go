package cluster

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

	"github.com/google/renameio/v2"
	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/report"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/internal/smallfile"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

// reported are the commands whose output is in a report.
var reported = []string{
	"stat", "stat --json", "get-event", "get-event --json", "history --step 5m", "list-services -M", "get-config",
	"get-attr /", "ls -R", "list-nodes", "iscsi list", "nvme list", "iscsi account-list", "nbd exports", "shaman stat",
}

// maxLogEnd is how much of each log file of this machine is in a report.
const maxLogEnd = 1 << 20

type makeReportOptions struct {
	name string
}

// MakeReportCommand returns `pstorage make-report`.
func MakeReportCommand(env *cmdutil.Env) *cobra.Command {
	var o makeReportOptions
	cmd := &cobra.Command{
		Use: "make-report [-f FILE.tgz]", Short: "Collect diagnostics from all hosts into one archive",
		Long: `Collect the status, settings, events, logs, metrics and versions of the cluster and all its daemons
into one archive. The command uses the cluster's own connections and requires the admin role.

Daemons that do not respond within --timeout are listed as missing. If the metadata servers are
unreachable, the report contains only the information available on this host.

The report contains no passwords, keys or volume data. It does contain the names of hosts, volumes,
files and initiators.`,
		Example: "  pstorage -c pcs1 make-report\n  pstorage -c pcs1 make-report -f /tmp/pcs1.tgz",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVarP(&o.name, "file", "f", "", "write the report to `FILE` (default: ./pstorage-report-DATE-NUMBER.tgz)")
	return cmd
}

func (o *makeReportOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	title := fmt.Sprintf("pstorage-report-%s-%d", time.Now().Format("20060102"), os.Getpid())
	if o.name == "" {
		o.name = title + ".tgz"
	}
	lack, err := makeReport(ctx, env, o.name, title)
	if err != nil {
		return err
	}
	view := struct {
		File    string   `json:"file"`
		Missing []string `json:"missing"`
	}{o.name, append([]string{}, lack...)}
	return env.Show(view, func(w io.Writer) error {
		for _, what := range lack {
			fmt.Fprintln(env.Err, "missing:", what)
		}
		_, err := fmt.Fprintln(w, o.name)
		return err
	})
}

// makeReport writes a report to a file, which appears when it is whole, and returns what it lacks.
func makeReport(ctx context.Context, env *cmdutil.Env, name, title string) (lack []string, err error) {
	file, err := renameio.TempFile(filepath.Dir(name), name)
	if err != nil {
		return nil, err
	}
	defer file.Cleanup()
	g := report.Begin(file, title, env.Timeout)
	g.Progress = func(done, total int) {
		if done%100 == 0 || done == total {
			fmt.Fprintf(env.Err, "queried %d of %d daemons\n", done, total)
		}
	}
	addThisMachine(ctx, env, g)
	if err := addCluster(ctx, env, g); err != nil {
		g.Lacks("the cluster", err)
	}
	if lack, err = g.End(); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if err := file.CloseAtomicallyReplace(); err != nil {
		return nil, err
	}
	return lack, smallfile.SyncDir(filepath.Dir(name))
}

// addThisMachine adds what can be had without the metadata servers.
func addThisMachine(ctx context.Context, env *cmdutil.Env, g *report.Gathering) {
	fmt.Fprintln(env.Err, "collecting from this host")
	l := env.Layout()
	logs, _ := filepath.Glob(filepath.Join(l.Log, "*.log")) // the pattern is good
	for _, name := range append(logs, l.BootstrapList(), host.ServicesFile(l), l.Networks(), l.Addresses(), l.Location(), l.HostID()) {
		if text, err := endOf(name); err == nil {
			g.Add("this-machine/"+filepath.Base(name), text)
		}
	}
	if text, err := report.Journal(); err == nil && len(text) > 0 {
		g.Add("this-machine/journal.txt", text)
	}
	if env.Cluster != "" {
		g.Local(ctx, host.ReportSockets(env, env.Cluster))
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
func addCluster(ctx context.Context, env *cmdutil.Env, g *report.Gathering) error {
	conn, err := env.Admin().Conn()
	if err != nil {
		return err
	}
	servers, err := env.Admin().Addresses()
	if err != nil {
		return err
	}
	fmt.Fprintln(env.Err, "collecting from the metadata servers")
	g.Servers(ctx, members(ctx, conn.Client, servers), conn.Client.At)
	for _, line := range reported {
		text, code := capture(ctx, env, strings.Fields(line))
		g.Add("cluster/"+strings.ReplaceAll(strings.ReplaceAll(line, " /", ""), " ", "-")+".txt", text)
		if code == cmdutil.ExitUnreachable {
			return errors.New("the leader is unreachable, so the report covers only this host and the metadata servers that responded")
		}
	}
	fmt.Fprintln(env.Err, "collecting from the other daemons")
	g.Daemons(ctx, metapb.NewDaemonsClient(conn.Client))
	return nil
}

// members returns the addresses of all metadata servers, as far as any of the known ones answers.
func members(ctx context.Context, meta *client.Client, known []string) []string {
	ctx, cancel := context.WithTimeout(ctx, admin.ProbeTimeout)
	defer cancel()
	for _, address := range known {
		if reply, err := metapb.NewMetaClient(meta.At(address)).Members(ctx, &metapb.MembersRequest{}); err == nil && len(reply.ClientAddresses) > 0 {
			return reply.ClientAddresses
		}
	}
	return slices.Clone(known)
}

// capture runs a command, and returns all that it prints.
func capture(ctx context.Context, env *cmdutil.Env, args []string) ([]byte, int) {
	var out bytes.Buffer
	inner := &cmdutil.Env{
		In: strings.NewReader(""), Out: &out, Err: &out, Getenv: env.Getenv,
		Dial: env.Dial, Networks: env.Networks, Answers: env.Answers,
	}
	general := []string{"--timeout", env.Timeout.String()}
	if env.Cluster != "" {
		general = append(general, "--cluster", env.Cluster)
	}
	if len(env.Servers) > 0 {
		general = append(general, "--mds", strings.Join(env.Servers, ","))
	}
	code := env.Execute(ctx, inner, append(general, args...))
	return out.Bytes(), code
}
