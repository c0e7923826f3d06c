package cs

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cs"
	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/store"
)

type dumpOptions struct {
	sums bool
}

// DumpCommand returns `pstorage cs-dump`.
func DumpCommand(env *cmdutil.Env) *cobra.Command {
	var o dumpOptions
	cmd := &cobra.Command{
		Use: "cs-dump DIR [CHUNK]", Short: "Show the state and replicas of a stopped chunk server",
		Long: `Show the state and replicas of a stopped chunk server, or the layers of one chunk. Specify CHUNK as
FILE.INDEX, the form used by cs-check and in the logs.

With --sums, print one checksum for each replica and layer. Replicas that are in sync have the same
checksum on every server.`,
		Example: "  pstorage cs-dump /pstorage/pcs1-cs\n  pstorage cs-dump /pstorage/pcs1-cs 7.0\n  pstorage cs-dump --sums /pstorage/pcs1-cs",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 || len(args) > 2 {
				return cmdutil.Usagef("expected DIR and an optional CHUNK")
			}
			if o.sums && len(args) > 1 {
				return cmdutil.Usagef("--sums cannot be combined with a CHUNK argument")
			}
			return nil
		},
		RunE: env.RunE(o.run),
	}
	cmd.Flags().BoolVar(&o.sums, "sums", false, "print a checksum of each replica's data, for comparison across servers")
	return cmd
}

func (o *dumpOptions) run(_ context.Context, env *cmdutil.Env, args []string) error {
	var id *chunk.ID
	if len(args) == 2 {
		parsed, err := parseChunk(args[1])
		if err != nil {
			return err
		}
		id = &parsed
	}
	return whileStopped(args[0], func(identity cs.Identity, at string) error {
		if o.sums {
			return csSums(env, at)
		}
		return csDump(env, at, identity, id)
	})
}

func csSums(env *cmdutil.Env, at string) error {
	sums, err := store.Sums(disk.OS{}, at)
	if err != nil {
		return err
	}
	return env.Show(sums, func(w io.Writer) error {
		for _, sum := range sums {
			if _, err := fmt.Fprintln(w, sum); err != nil {
				return err
			}
		}
		return nil
	})
}

func csDump(env *cmdutil.Env, at string, identity cs.Identity, id *chunk.ID) error {
	var text strings.Builder
	fmt.Fprintf(&text, "chunk server %d of cluster %s on host %s\n", identity.Server, identity.Cluster, identity.Host)
	if err := store.Dump(disk.OS{}, at, &text, id); err != nil {
		return err
	}
	lines := strings.Split(strings.TrimSuffix(text.String(), "\n"), "\n")
	return env.Show(lines, func(w io.Writer) error {
		_, err := io.WriteString(w, text.String())
		return err
	})
}

func parseChunk(text string) (id chunk.ID, err error) {
	file, index, ok := strings.Cut(text, ".")
	if id.File, err = strconv.ParseUint(file, 10, 64); err != nil || !ok {
		return id, cmdutil.Usagef("invalid chunk %q: expected FILE.INDEX, such as 7.0", text)
	}
	n, err := strconv.ParseUint(index, 10, 32)
	if err != nil {
		return id, cmdutil.Usagef("invalid chunk %q: expected FILE.INDEX, such as 7.0", text)
	}
	id.Index = uint32(n)
	return id, nil
}
