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
		Use: "discover", Short: "Find the clusters on the network, or the metadata servers of one",
		Long: `Find the names of clusters: in the bs.lists of this machine, by DNS (TXT records pstorage_clusters, or the transfer of a zone with SRV records), and by zeroconf.

With -c, find the metadata servers of that cluster, in every way that there is: its bs.list, what the cluster itself has named before, DNS (SRV records _pstorage._tcp.CLUSTER),
and zeroconf. All other commands take the first that works, and ask nobody on the network if this machine knows one.

What came of each way is written to standard error.`,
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
		return cmdutil.Usagef("-b names the metadata servers: there is nothing to discover")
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
