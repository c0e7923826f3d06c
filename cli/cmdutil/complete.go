package cmdutil

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/meta/metapb"
	"pstorage/meta/topology"
)

// VolumeMark marks the name of a volume where the name of a file is possible too.
const VolumeMark = "volume:"

// CompleteTime limits how long the shell waits for the completion of a name.
const CompleteTime = 2 * time.Second

// CompleteVolumes completes the names of volumes.
func (env *Env) CompleteVolumes(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	env.Timeout = CompleteTime
	_ = env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		reply, err := meta.List(ctx, &metapb.ListRequest{Path: "/", Recursive: true, Volumes: true})
		for _, f := range reply.GetFiles() {
			if !f.GetDirectory() {
				names = append(names, strings.TrimPrefix(f.GetPath(), "/"))
			}
		}
		return err
	})
	return names, cobra.ShellCompDirectiveNoFileComp
}

// CompleteSnapshots completes the names of snapshots.
func (env *Env) CompleteSnapshots(cmd *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	env.Timeout = CompleteTime
	_ = env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		reply, err := meta.ListSnapshots(ctx, &metapb.ListSnapshotsRequest{All: true})
		for _, s := range views.NewSnapshots(reply.GetSnapshots()) {
			if len(args) == 0 {
				names = append(names, s.At())
			}
		}
		return err
	})
	return names, cobra.ShellCompDirectiveNoFileComp
}

// completion completes the next argument of a command.
type completion = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective)

// First completes only the first argument.
func First(words completion) completion { return InTurn(words) }

// InTurn completes each argument with its own function, and none after the last.
func InTurn(words ...completion) completion {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(args) >= len(words) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return words[len(args)](cmd, args, typed)
	}
}

// CompleteNames completes names in the namespace: volumes with their sizes, folders with a slash,
// or both.
func (env *Env) CompleteNames(volumes, folders bool) completion {
	return func(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		env.Timeout = CompleteTime
		_ = env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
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

// CompleteSources completes volumes and, after an "@", their snapshots.
func (env *Env) CompleteSources(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if strings.Contains(typed, "@") {
		return env.CompleteSnapshots(cmd, args, typed)
	}
	return env.CompleteNames(true, false)(cmd, args, typed)
}

// CompleteAttributes completes the names of attributes, and the values of failure-domain.
func CompleteAttributes(_ *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
	if strings.HasPrefix(typed, "failure-domain=") {
		domains := make([]string, len(topology.Domains))
		for i, domain := range topology.Domains {
			domains[i] = "failure-domain=" + domain
		}
		return domains, cobra.ShellCompDirectiveNoFileComp
	}
	return []string{"replicas=", "failure-domain=", "chunk-size=", "tier="}, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}

// CompleteParameters completes the cluster's parameters, with their current values.
func (env *Env) CompleteParameters(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	env.Timeout = CompleteTime
	_ = env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
		reply, err := meta.SetConfig(ctx, &metapb.SetConfigRequest{}) // sets none
		for name, value := range reply.GetConfig() {
			names = append(names, name+"=\t"+value)
		}
		return err
	})
	slices.Sort(names)
	return names, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}

// CompleteServers completes the ids of the cluster's servers. list returns them with descriptions.
func (env *Env) CompleteServers(list func(*metapb.StatusReply) []string) completion {
	return func(cmd *cobra.Command, _ []string, _ string) (ids []string, _ cobra.ShellCompDirective) {
		env.Timeout = CompleteTime
		_ = env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
			reply, err := meta.Status(ctx, &metapb.StatusRequest{})
			ids = list(reply)
			return err
		})
		return ids, cobra.ShellCompDirectiveNoFileComp
	}
}

func ChunkServerIDs(reply *metapb.StatusReply) (ids []string) {
	for _, s := range reply.GetServers() {
		ids = append(ids, fmt.Sprintf("%d\t%s, %s", s.GetId(), strings.ToLower(s.GetState().String()), cmp.Or(s.GetHost(), s.GetAddress())))
	}
	return ids
}

func MetadataServerIDs(reply *metapb.StatusReply) (ids []string) {
	for _, m := range views.NewMDS(reply) {
		ids = append(ids, strconv.FormatUint(m.ID, 10)+"\t"+m.Status+", "+m.Address)
	}
	return ids
}

// CompleteClusters completes the names of the clusters for which this machine has configuration.
func (env *Env) CompleteClusters(*cobra.Command, []string, string) (names []string, _ cobra.ShellCompDirective) {
	folders, _ := filepath.Glob(filepath.Join(env.Layout().Etc, "*")) // no cluster is named here, so Etc has the folders of all clusters
	for _, folder := range folders {
		if info, err := os.Stat(folder); err == nil && info.IsDir() {
			names = append(names, filepath.Base(folder))
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// CompleteConversion completes volumes, marked as such. The shell completes files.
func (env *Env) CompleteConversion(cmd *cobra.Command, args []string, typed string) (names []string, _ cobra.ShellCompDirective) {
	if len(args) > 1 || len(args) == 1 && strings.HasPrefix(args[0], VolumeMark) || !strings.HasPrefix(typed, VolumeMark[:1]) {
		return nil, cobra.ShellCompDirectiveDefault
	}
	volumes, _ := env.CompleteNames(true, false)(cmd, nil, "")
	for _, v := range volumes {
		names = append(names, VolumeMark+v)
	}
	return names, cobra.ShellCompDirectiveDefault
}
