package host

import (
	"context"
	"os"
	"slices"

	"pstorage/cli/cmdutil"
)

// CheckDataPorts fails if other hosts cannot connect to this host's active chunk servers, or, if
// adding is set, to the port that a new one would get.
func CheckDataPorts(ctx context.Context, env *cmdutil.Env, adding bool) error {
	name, _ := os.Hostname() // without it, this host may test itself
	own, err := ReadServices(env.Layout())
	if err != nil {
		return err
	}
	all, err := env.Admin().ChunkServers(ctx)
	if err != nil {
		return err
	}
	for _, s := range all {
		if s.Status == "active" && slices.ContainsFunc(own, func(o Service) bool { return o.Kind == "cs" && o.ID == uint64(s.ID) }) {
			if err := env.Admin().CheckDataPort(ctx, name, s.Address); err != nil {
				return err
			}
		}
	}
	if !adding {
		return nil
	}
	return env.Admin().CheckDataPort(ctx, name, "")
}
