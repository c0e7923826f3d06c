package cluster

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/meta/discovery"
)

// DiscoverCommand returns `pstorage discover`.
func DiscoverCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "discover", Short: "Discover clusters, or the metadata servers of one cluster",
		Long: `Without -c, list the clusters that this host can find through its bs.list files, DNS and zeroconf.
DNS discovery uses the pstorage_clusters TXT records, or a zone transfer that contains SRV records.

With -c, list the metadata servers of that cluster. The command tries every method: bs.list,
addresses learned from the cluster, the _pstorage._tcp.CLUSTER SRV records, and zeroconf. Other
commands stop at the first method that succeeds. See "pstorage help discovery".

The results go to standard output, and the outcome of each method goes to standard error. FAIL means
that a method found nothing, and --json shows the reason. If no method finds anything, the exit code
is 3.

The command waits up to 2 s for DNS and 1 s for zeroconf. It reports a maximum of 64 clusters and 64
metadata servers per cluster.`,
		Example: "  pstorage discover\n  pstorage -c pcs1 discover",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return discover(env, cmd) },
	}
}

// Discovered is the JSON output of discover.
type Discovered struct {
	Cluster  string         `json:"cluster,omitempty"`
	Clusters []string       `json:"clusters,omitzero"` // without -c
	MDS      []string       `json:"mds,omitzero"`      // with -c: as given to make-mds
	Ways     []discoveryWay `json:"ways"`
}

type discoveryWay struct {
	Way   string   `json:"way"`
	OK    bool     `json:"ok"`
	Found []string `json:"found,omitempty"`
	Error string   `json:"error,omitempty"`
}

func discover(env *cmdutil.Env, cmd *cobra.Command) error {
	if len(env.Servers) > 0 {
		return cmdutil.Usagef("-b cannot be used with discover because it bypasses discovery")
	}
	view := Discovered{Cluster: env.Cluster}
	tell := func(t discovery.Attempt) { view.Ways = append(view.Ways, tellWay(env, t)) }
	var found []string
	if env.Cluster == "" {
		view.Clusters = append([]string{}, discovery.Clusters(cmd.Context(), env.Layout(), tell)...)
		found = view.Clusters
	} else {
		if err := discovery.CheckName(env.Cluster); err != nil {
			return cmdutil.Coded(cmdutil.ExitUsage, err)
		}
		view.MDS = serverAddresses(discovery.Servers(cmd.Context(), env.Layout(), tell))
		found = view.MDS
	}
	err := env.Show(view, func(w io.Writer) error {
		for _, name := range found {
			fmt.Fprintln(w, name)
		}
		return nil
	})
	if err != nil || len(found) > 0 {
		return err
	}
	return nothingDiscovered(view)
}

// tellWay writes the result of one way to find clusters, unless the output is JSON.
func tellWay(env *cmdutil.Env, t discovery.Attempt) discoveryWay {
	w := discoveryWay{Way: t.Way, OK: len(t.Found) > 0, Found: t.Found}
	if env.Cluster != "" {
		w.Found = serverAddresses(t.Found)
	}
	result := "OK"
	if !w.OK {
		result, w.Error = "FAIL", t.Err.Error()
	}
	if !env.JSON {
		fmt.Fprintf(env.Err, "%s Discovering using %s: %s\n", time.Now().Format("02-01-06 15:04:05.000"), t.Way, result)
	}
	return w
}

// nothingDiscovered returns an error that says why nothing was found.
func nothingDiscovered(view Discovered) error {
	text := "no cluster was found"
	if view.Cluster != "" {
		text = "no metadata server of cluster " + view.Cluster + " was found"
	}
	for _, w := range view.Ways {
		text += "\n  " + w.Way + ": " + w.Error
	}
	return cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("%s", text))
}

// serverAddresses converts addresses for clients to those that make-mds was given.
func serverAddresses(clients []string) []string {
	return views.Map(clients, discovery.ServerAddress)
}
