package cmdutil

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/meta/discovery"
)

// ownCluster has the top-level commands for which a missing -c has a meaning of its own.
var ownCluster = []string{"up", "init", "join", "discover", "hotplugd", "csi", "csi-datapath", "csi-evictor", "csi-hook", "version"}

// UseDefaultCluster makes the commands of a tree use this host's only cluster when neither -c nor
// -b is given.
func (env *Env) UseDefaultCluster(root *cobra.Command) {
	for _, cmd := range root.Commands() {
		if !slices.Contains(ownCluster, cmd.Name()) {
			env.selectClusterFor(cmd)
		}
	}
}

func (env *Env) selectClusterFor(cmd *cobra.Command) {
	if run := cmd.RunE; run != nil {
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			env.SelectCluster(cmd.Context())
			return run(cmd, args)
		}
	}
	for _, sub := range cmd.Commands() {
		env.selectClusterFor(sub)
	}
}

// SelectCluster selects this host's only cluster, unless the flags name a cluster or a server. A
// cluster of `pstorage up` takes precedence, so that its scripts never reach a production cluster
// while it runs.
func (env *Env) SelectCluster(ctx context.Context) {
	if env.Cluster != "" || len(env.Servers) > 0 {
		return
	}
	switch clusters := env.Clusters(); {
	case len(clusters) == 0:
	case len(clusters) == 1 && env.isOnLoopback(clusters[0]):
		env.Cluster, env.implied = clusters[0], true
	case env.localServerAnswers(ctx):
		env.bypassed = clusters
	case len(clusters) == 1:
		env.Cluster, env.implied = clusters[0], true
	default:
		env.candidates = clusters
	}
}

// Clusters returns the names of the clusters for which this host has configuration.
func (env *Env) Clusters() (names []string) {
	entries, _ := os.ReadDir(discovery.Paths(env.Root(), "").Etc) // a new host has no such directory
	for _, e := range entries {
		if discovery.CheckName(e.Name()) == nil && IsDir(discovery.Paths(env.Root(), e.Name()).Etc) {
			names = append(names, e.Name())
		}
	}
	return names
}

// NamedCluster returns the cluster that the user has named, or "". A mount or a server's directory
// may override the default cluster, but not this one.
func (env *Env) NamedCluster() string {
	if env.implied {
		return ""
	}
	return env.Cluster
}

// DropDefaultCluster undoes SelectCluster, for a command that has found its cluster another way.
func (env *Env) DropDefaultCluster() {
	env.Cluster, env.implied = env.NamedCluster(), false
}

// localClients is the address for clients of the metadata server at LocalMDS.
const localClients = "127.0.0.1:2511"

func (env *Env) isOnLoopback(cluster string) bool {
	known, _ := discovery.Known(nil, discovery.Paths(env.Root(), cluster)) // an unreadable list matches nothing
	return slices.Contains(known, localClients)
}

func (env *Env) localServerAnswers(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, admin.ProbeTimeout)
	defer cancel()
	return env.Answers != nil && env.Answers(ctx, localClients)
}

// errAmbiguous returns the error for a command that needs one of this host's several clusters; nil:
// the cluster is not in doubt.
func (env *Env) errAmbiguous() error {
	if len(env.candidates) == 0 || env.Cluster != "" || len(env.Servers) > 0 {
		return nil
	}
	return admin.Errorf(admin.Invalid, "this host belongs to several clusters (%s); select one with -c NAME", strings.Join(env.candidates, ", "))
}

// warnOfBypass says that the command does not use the cluster that the user may expect.
func (env *Env) warnOfBypass() {
	if len(env.bypassed) > 0 && env.Cluster == "" && len(env.Servers) == 0 && !env.Quiet {
		fmt.Fprintf(env.Err, "warning: using the cluster at %s, not %s; select a cluster with -c NAME\n", LocalMDS, strings.Join(env.bypassed, " or "))
	}
}
