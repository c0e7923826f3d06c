package service

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/systemd"
)

// GeneratorCommand is what systemd runs at boot and at each daemon-reload: systemd.generator(7).
func GeneratorCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "generator DIR [EARLY-DIR LATE-DIR]", Short: "Tell systemd of this machine's chunk servers", Hidden: true,
		Example: "  pstorage generator /run/systemd/generator",
		Args:    cmdutil.AtLeast("DIR"),
		RunE:    env.RunE(runGenerator),
	}
}

func runGenerator(_ context.Context, env *cmdutil.Env, args []string) error {
	servers, err := host.ChunkServerUnits(env)
	return errors.Join(err, systemd.Generate(args[0], servers))
}
