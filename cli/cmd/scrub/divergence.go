package scrub

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/internal/english"
)

// DivergenceCommand returns `pstorage divergence`.
func DivergenceCommand(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "divergence", Short: "Inspect and resolve blocks whose replicas differ",
		Long: `Manage the blocks in which a scrub has found replicas that are valid but differ. The cluster cannot
know which version is right, because the majority can be the outdated one. It saves every version
until you choose one. Until then, a read can return any of them.`,
		Example: "  pstorage -c pcs1 divergence list\n  pstorage -c pcs1 divergence dump db ./versions\n" +
			"  pstorage -c pcs1 divergence resolve db --offset 8192 --keep 1025",
		Args: env.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(&cobra.Command{
		Use: "list [VOLUME]", Short: "List diverged blocks and their versions",
		Long: `List each version of the diverged 4 KiB blocks, with the chunk servers on which it was found.
SNAPSHOT is the oldest snapshot that contains the block. Later snapshots, clones and the volume
itself also read the block unless it was overwritten.`,
		Example: "  pstorage -c pcs1 divergence list\n  pstorage -c pcs1 divergence list db --json",
		Args:    cmdutil.AtMost(1), ValidArgsFunction: cmdutil.First(env.CompleteVolumes), RunE: env.RunE(runList),
	}, &cobra.Command{
		Use: "dump VOLUME DIRECTORY", Short: "Write each version of the diverged blocks to a file",
		Long:    "Write each version that contains data to a file in DIRECTORY, named after its offset and its SHA-256.",
		Example: "  pstorage -c pcs1 divergence dump db ./versions",
		Args:    cmdutil.Exactly("VOLUME", "DIRECTORY"), ValidArgsFunction: cmdutil.First(env.CompleteVolumes), RunE: env.RunE(runDump),
	}, resolveCommand(env))
	return cmd
}

func runList(ctx context.Context, env *cmdutil.Env, args []string) error {
	blocks, err := env.Admin().Scrubber().Diverged(ctx, cmp.Or(args...))
	return cmdutil.Show(env, blocks, err, writeBlocks)
}

func runDump(ctx context.Context, env *cmdutil.Env, args []string) error {
	blocks, err := env.Admin().Scrubber().Dump(ctx, args[0], args[1])
	return cmdutil.Show(env, blocks, err, writeBlocks)
}

func writeBlocks(w io.Writer, blocks []views.DivergedBlock) error {
	if len(blocks) == 0 {
		_, err := fmt.Fprintln(w, "no diverged blocks are known")
		return err
	}
	var rows [][]string
	for _, b := range blocks {
		add := func(servers, version string) {
			rows = append(rows, []string{b.Volume, cmp.Or(b.Snapshot, "-"), fmt.Sprint(b.Offset), servers, version})
		}
		for _, v := range b.Versions {
			add(strings.Trim(fmt.Sprint(v.Servers), "[]"), cmp.Or(v.File, fmt.Sprintf("%.12s", v.SHA256), v.Kind))
		}
		if len(b.Versions) == 0 {
			add("-", "not saved; resolve the chunk's other blocks first")
		}
	}
	return print.List(w, []string{"VOLUME", "SNAPSHOT", "OFFSET", "FOUND ON", "VERSION"}, rows, func(row []string) []string { return row })
}

type resolveOptions struct {
	keep   uint32
	offset func() *uint64
	yes    bool
}

func resolveCommand(env *cmdutil.Env) *cobra.Command {
	var o resolveOptions
	cmd := &cobra.Command{
		Use: "resolve VOLUME[@SNAPSHOT] --keep ID", Short: "Keep one version of diverged blocks",
		Long: `Write the version that was found on one chunk server to all replicas, and discard the other
versions. Without --offset, this applies to every listed block of the volume that has a version from
that server. A block that a client has since overwritten with new data is left as it is.

Stop the volume's users first, because they may have cached another version. The next backup and the
next mirror transfer read the whole volume.`,
		Example: "  pstorage -c pcs1 divergence resolve db --offset 8192 --keep 1025",
		Args:    cmdutil.Exactly("VOLUME"), ValidArgsFunction: cmdutil.First(env.CompleteVolumes), RunE: env.RunE(o.run),
	}
	cmd.Flags().Uint32Var(&o.keep, "keep", 0, "`ID` of a chunk server on which the right version was found")
	offset := cmd.Flags().Uint64("offset", 0, "resolve only the block at this offset in `BYTES`")
	o.offset = func() *uint64 { return cmdutil.IfGiven(cmd, "offset", *offset) }
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip confirmation")
	return cmd
}

func (o *resolveOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	if o.keep == 0 {
		return cmdutil.Usagef(`--keep is required; "pstorage divergence list" shows the chunk servers of each version`)
	}
	scrubber := env.Admin().Scrubber()
	plan, err := scrubber.PlanResolve(ctx, args[0], o.offset(), o.keep)
	if err != nil {
		return err
	}
	what := fmt.Sprintf("the version from chunk server %d for %s of %s", o.keep, english.Count(len(plan.Blocks), "block"), args[0])
	if !o.yes {
		if err := env.Confirm("Keep "+what+", and discard the other versions?", "-y"); err != nil {
			return err
		}
	}
	return env.Result(plan.Blocks, scrubber.Resolve(ctx, plan), "kept %s", what)
}
