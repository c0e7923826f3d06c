package cmdutil

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/admin/views"
)

// completeTimeout limits how long the shell waits for the completion of a name.
const completeTimeout = 2 * time.Second

// completion completes the next argument of a command.
type completion = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective)

// prepareCompletion prepares for a quick and silent request to the cluster.
func (env *Env) prepareCompletion(cmd *cobra.Command) {
	env.Timeout, env.Quiet = completeTimeout, true
	env.SelectCluster(cmd.Context())
}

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
	env.prepareCompletion(cmd)
	values, _ := env.Admin().Parameters(cmd.Context())
	for name, value := range values {
		names = append(names, name+"=\t"+value)
	}
	slices.Sort(names)
	return names, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}

// CompleteClusters completes the names of the clusters for which this machine has configuration.
func (env *Env) CompleteClusters(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return env.Clusters(), cobra.ShellCompDirectiveNoFileComp
}

// CompleteFrom completes the names of the objects that list returns.
func CompleteFrom[T any](env *Env, list func(*admin.Client, context.Context) ([]T, error), name func(T) string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		env.prepareCompletion(cmd)
		all, _ := list(env.Admin(), cmd.Context())
		return views.Map(all, name), cobra.ShellCompDirectiveNoFileComp
	}
}

// namespace lists all volumes and directories, as far as that is possible within completeTimeout.
func (env *Env) namespace(cmd *cobra.Command, volumesOnly bool) []views.Volume {
	env.prepareCompletion(cmd)
	ctx, cancel := context.WithTimeout(cmd.Context(), completeTimeout)
	defer cancel()
	list, _ := env.Admin().ListVolumes(ctx, "/", admin.ListOptions{Recursive: true, VolumesOnly: volumesOnly})
	return list
}

// CompleteVolumes completes the names of volumes.
func (env *Env) CompleteVolumes(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	for _, v := range env.namespace(cmd, true) {
		if !v.Directory {
			names = append(names, v.Name)
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// CompleteNames completes names in the namespace: volumes with their sizes, directories with a
// slash, or both.
func (env *Env) CompleteNames(volumes, directories bool) completion {
	return func(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		for _, v := range env.namespace(cmd, volumes) {
			if v.Directory && directories {
				names = append(names, v.Name+"/")
			} else if !v.Directory && volumes {
				names = append(names, v.Name+"\t"+size.Format(v.Size))
			}
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// CompleteSnapshots completes the names of snapshots, as the first argument.
func (env *Env) CompleteSnapshots(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	return First(CompleteFrom(env, (*admin.Client).AllSnapshots, views.Snapshot.At))(cmd, args, typed)
}

// CompleteSources completes volumes and, after an "@", their snapshots.
func (env *Env) CompleteSources(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if strings.Contains(typed, "@") {
		return env.CompleteSnapshots(cmd, args, typed)
	}
	return env.CompleteNames(true, false)(cmd, args, typed)
}

// CompleteConversion completes volumes, marked as such. The shell completes files.
func (env *Env) CompleteConversion(cmd *cobra.Command, args []string, typed string) (names []string, _ cobra.ShellCompDirective) {
	if len(args) > 1 || len(args) == 1 && strings.HasPrefix(args[0], admin.VolumePrefix) || !strings.HasPrefix(typed, admin.VolumePrefix[:1]) {
		return nil, cobra.ShellCompDirectiveDefault
	}
	volumes, _ := env.CompleteNames(true, false)(cmd, nil, "")
	for _, v := range volumes {
		names = append(names, admin.VolumePrefix+v)
	}
	return names, cobra.ShellCompDirectiveDefault
}
