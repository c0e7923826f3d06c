package cli

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/meta/metapb"
	"pstorage/meta/topology"
)

// completion completes the next argument of a command.
type completion = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective)

// first completes only the first argument.
func first(words completion) completion { return inTurn(words) }

// inTurn completes each argument with its own function, and none after the last.
func inTurn(words ...completion) completion {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(args) >= len(words) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return words[len(args)](cmd, args, typed)
	}
}

// completeNames completes names in the namespace: volumes with their sizes, folders with a slash,
// or both.
func (a *app) completeNames(volumes, folders bool) completion {
	return func(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		a.timeout = completeTime
		_ = a.withMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
			reply, err := meta.List(ctx, &metapb.ListRequest{Path: "/", Recursive: true, Volumes: volumes})
			for _, f := range reply.GetFiles() {
				name := strings.TrimPrefix(f.GetPath(), "/")
				if f.GetDirectory() && folders {
					names = append(names, name+"/")
				} else if !f.GetDirectory() && volumes {
					names = append(names, name+"\t"+size.Format(f.GetSize()))
				}
			}
			return err
		})
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// completeSources completes volumes and, after an "@", their snapshots.
func (a *app) completeSources(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if strings.Contains(typed, "@") {
		return a.completeSnapshots(cmd, args, typed)
	}
	return a.completeNames(true, false)(cmd, args, typed)
}

// completeAttributes completes the names of attributes, and the values of failure-domain.
func completeAttributes(_ *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
	if strings.HasPrefix(typed, "failure-domain=") {
		domains := make([]string, len(topology.Domains))
		for i, domain := range topology.Domains {
			domains[i] = "failure-domain=" + domain
		}
		return domains, cobra.ShellCompDirectiveNoFileComp
	}
	return []string{"replicas=", "failure-domain=", "chunk-size=", "tier="}, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}

// completeParameters completes the cluster's parameters, with their current values.
func (a *app) completeParameters(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	a.timeout = completeTime
	_ = a.withMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		reply, err := meta.SetConfig(ctx, &metapb.SetConfigRequest{}) // sets none
		for name, value := range reply.GetConfig() {
			names = append(names, name+"=\t"+value)
		}
		return err
	})
	slices.Sort(names)
	return names, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}

// completeServers completes the ids of the cluster's servers. list returns them with descriptions.
func (a *app) completeServers(list func(*metapb.StatusReply) []string) completion {
	return func(cmd *cobra.Command, _ []string, _ string) (ids []string, _ cobra.ShellCompDirective) {
		a.timeout = completeTime
		_ = a.withMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
			reply, err := meta.Status(ctx, &metapb.StatusRequest{})
			ids = list(reply)
			return err
		})
		return ids, cobra.ShellCompDirectiveNoFileComp
	}
}

func chunkServerIDs(reply *metapb.StatusReply) (ids []string) {
	for _, s := range reply.GetServers() {
		ids = append(ids, fmt.Sprintf("%d\t%s, %s", s.GetId(), strings.ToLower(s.GetState().String()), cmp.Or(s.GetHost(), s.GetAddress())))
	}
	return ids
}

func metadataServerIDs(reply *metapb.StatusReply) (ids []string) {
	for _, m := range views.NewMDS(reply) {
		ids = append(ids, strconv.FormatUint(m.ID, 10)+"\t"+m.Status+", "+m.Address)
	}
	return ids
}

// completeClusters completes the names of the clusters for which this machine has configuration.
func (a *app) completeClusters(*cobra.Command, []string, string) (names []string, _ cobra.ShellCompDirective) {
	folders, _ := filepath.Glob(filepath.Join(a.layout().Etc, "*")) // no cluster is named here, so Etc has the folders of all clusters
	for _, folder := range folders {
		if info, err := os.Stat(folder); err == nil && info.IsDir() {
			names = append(names, filepath.Base(folder))
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// completeConversion completes volumes, marked as such. The shell completes files.
func (a *app) completeConversion(cmd *cobra.Command, args []string, typed string) (names []string, _ cobra.ShellCompDirective) {
	if len(args) > 1 || len(args) == 1 && strings.HasPrefix(args[0], volumeMark) || !strings.HasPrefix(typed, volumeMark[:1]) {
		return nil, cobra.ShellCompDirectiveDefault
	}
	volumes, _ := a.completeNames(true, false)(cmd, nil, "")
	for _, v := range volumes {
		names = append(names, volumeMark+v)
	}
	return names, cobra.ShellCompDirectiveDefault
}
