package cs

import (
	"context"
	"errors"
	"os"
	"strconv"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cs"
	"pstorage/cs/disk"
	"pstorage/cs/store"
	"pstorage/internal/english"
)

// ExportCommand returns `pstorage cs-export`.
func ExportCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "cs-export DIR FILE IMAGE", Short: "Copy a volume's replicas from a stopped chunk server",
		Long: `Copy the replicas that a stopped chunk server has of one volume into a new sparse raw image, at their
offsets in the volume. This includes outdated replicas, also after "rm-cs -f". It changes nothing on
the server. FILE is the number that "recover-outdated --dry-run" and cs-dump show.

The image has holes for the chunks on other servers, for packed chunks, for corrupt blocks, and for
the data of a clone's parent. If the server has crashed, start and stop it once before, so that it
replays its journal.`,
		Example: "  pstorage cs-export /pstorage/pcs1-cs 17 /mnt/rescue/db.raw",
		Args:    cmdutil.Exactly("DIR", "FILE", "IMAGE"), RunE: env.RunE(runExport),
	}
}

func runExport(_ context.Context, env *cmdutil.Env, args []string) error {
	file, err := strconv.ParseUint(args[1], 10, 64)
	if err != nil {
		return cmdutil.Usagef("invalid file %q: expected a number", args[1])
	}
	return whileStopped(args[0], func(_ cs.Identity, at string) error {
		done, err := export(at, file, args[2])
		return env.Result(done, err, "copied %s of %s to %s; skipped %s and %s", english.Count(done.Blocks, "block"),
			english.Count(len(done.Chunks), "chunk"), args[2], english.Count(done.Unreadable, "unreadable block"), english.Count(len(done.Packed), "packed chunk"))
	})
}

func export(at string, file uint64, name string) (store.Exported, error) {
	image, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return store.Exported{}, err
	}
	done, err := store.Export(disk.OS{}, at, file, image)
	if err == nil && len(done.Chunks) == 0 {
		err = admin.Errorf(admin.NotFound, "the chunk server has no unpacked replica of file %d", file)
	}
	if err == nil {
		err = errors.Join(image.Truncate(done.Size), image.Sync())
	}
	if err = errors.Join(err, image.Close()); err != nil {
		_ = os.Remove(name) // so that the command can be repeated
	}
	return done, err
}
