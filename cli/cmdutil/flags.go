package cmdutil

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin"
)

// IfGiven returns value if the named flag is on the command line, and nil otherwise.
func IfGiven[T any](cmd *cobra.Command, flag string, value T) *T {
	if !cmd.Flags().Changed(flag) {
		return nil
	}
	return &value
}

// CompleteFrom completes the names of the objects that list returns.
func CompleteFrom[T any](env *Env, list func(*admin.Client, context.Context) ([]T, error), name func(T) string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		env.Timeout, env.Quiet = CompleteTime, true
		all, _ := list(env.Admin(), cmd.Context())
		for _, one := range all {
			names = append(names, name(one))
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
