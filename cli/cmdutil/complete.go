package cmdutil

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
)

// completeTimeout limits how long the shell waits for the completion of a name.
const completeTimeout = 2 * time.Second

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
	env.Timeout, env.Quiet = completeTimeout, true
	values, _ := env.Admin().Parameters(cmd.Context())
	for name, value := range values {
		names = append(names, name+"=\t"+value)
	}
	slices.Sort(names)
	return names, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}

// CompleteClusters completes the names of the clusters for which this machine has configuration.
func (env *Env) CompleteClusters(*cobra.Command, []string, string) (names []string, _ cobra.ShellCompDirective) {
	folders, _ := filepath.Glob(filepath.Join(env.Layout().Etc, "*")) // no cluster is named here, so Etc has the folders of all clusters
	for _, folder := range folders {
		if IsDir(folder) {
			names = append(names, filepath.Base(folder))
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// CompleteFrom completes the names of the objects that list returns.
func CompleteFrom[T any](env *Env, list func(*admin.Client, context.Context) ([]T, error), name func(T) string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		env.Timeout, env.Quiet = completeTimeout, true
		all, _ := list(env.Admin(), cmd.Context())
		for _, one := range all {
			names = append(names, name(one))
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
