package cluster

import (
	"context"
	"runtime"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
)

// VersionCommand returns `pstorage version`.
func VersionCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Show the version of pstorage",
		Long:    "Show the version of this binary, the Go version that built it, and its platform.",
		Example: "  pstorage version --json", Args: cmdutil.Exactly(),
		RunE: env.RunE(runVersion),
	}
}

func runVersion(_ context.Context, env *cmdutil.Env, _ []string) error {
	view := struct {
		Version string `json:"version"`
		Go      string `json:"go"`
		System  string `json:"system"`
	}{cmdutil.Version, runtime.Version(), runtime.GOOS + "/" + runtime.GOARCH}
	return env.Print(view, "pstorage %s, %s, %s", view.Version, view.Go, view.System)
}
