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

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

// CompleteTime limits how long the shell waits for the completion of a name.
const CompleteTime = 2 * time.Second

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

// CompleteParameters completes the cluster's parameters, with their current values.
func (env *Env) CompleteParameters(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	env.Timeout = CompleteTime
	_ = env.Admin().Call(cmd.Context(), func(ctx context.Context, conn *admin.Conn) error {
		reply, err := conn.Meta.SetConfig(ctx, &metapb.SetConfigRequest{}) // sets none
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
		_ = env.Admin().Call(cmd.Context(), func(ctx context.Context, conn *admin.Conn) error {
			reply, err := conn.Meta.Status(ctx, &metapb.StatusRequest{})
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
