package cmdutil

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/admin/views"
)

// namespace lists all volumes and directories, as far as that is possible within completeTimeout.
func (env *Env) namespace(cmd *cobra.Command, volumesOnly bool) []views.Volume {
	env.Timeout = completeTimeout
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
