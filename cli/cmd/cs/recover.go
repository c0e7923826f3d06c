package cs

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cs"
	"pstorage/cs/disk"
	"pstorage/cs/store"
	"pstorage/internal/english"
)

// recoveredCS is the result of cs-recover.
type recoveredCS struct {
	ID       uint32    `json:"id"`
	Dir      string    `json:"path"`
	AsOf     time.Time `json:"as_of"`
	Replicas int       `json:"replicas"`
	Believed bool      `json:"believed"`

	ReplicaCount int `json:"replica_count"` // Replicas under an unambiguous name
}

type recoverOptions struct {
	dir          string
	believe, yes bool
}

// RecoverCommand returns `pstorage cs-recover`.
func RecoverCommand(env *cmdutil.Env) *cobra.Command {
	var o recoverOptions
	cmd := &cobra.Command{
		Use: "cs-recover -r DIR", Short: "Recover a lost chunk server from an old copy of its directory",
		Long: `Make the cluster accept an old copy of a chunk server's directory, such as a restored backup or a
virtual machine that was rolled back. The cluster normally rejects such a copy because it lacks
later writes. Use this command only if the current directory is permanently lost. It exits with code
5 while the chunk server is running elsewhere.

By default, stale data is never served. The cluster compares the old replicas with those on other
servers and updates them, which is faster than filling a new chunk server. Chunks that have no other
replica remain offline.

With --believe-files, those chunks are served from the old copy. Later writes to them are lost, and
a chunk can contain blocks from different points in time, so check the file systems in the affected
volumes. You can also decide later: stop the chunk server, and repeat the command with this flag.`,
		Example: "  pstorage -c pcs1 cs-recover -r /pstorage/pcs1-cs\n  pstorage -c pcs1 cs-recover -r /pstorage/pcs1-cs --believe-files",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVarP(&o.dir, "repository", "r", "", "chunk server's `DIR` (default: the only one on this host)")
	cmd.Flags().BoolVar(&o.believe, "believe-files", false, "serve the old data of chunks that have no other replica")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip confirmation")
	return cmd
}

func (o *recoverOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	dir, err := host.OwnDir(env, o.dir, "cs")
	if err != nil {
		return err
	}
	return whileStopped(dir, func(identity cs.Identity, at string) error {
		if err := confirmCopy(ctx, env, identity, dir, o.believe, o.yes); err != nil {
			return err
		}
		done, err := store.Renounce(disk.OS{}, at, o.believe)
		if err != nil {
			return err
		}
		view := recoveredCS{identity.Server, dir, done.As.UTC(), done.Replicas, o.believe, done.Replicas}
		return env.Show(view, view.text(identity.Cluster))
	})
}

func (r recoveredCS) text(cluster string) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "recovered chunk server %d as of %s; the cluster will verify %s\nstart it: pstorage -c %s csd -r %s\n",
			r.ID, r.AsOf.Format(time.DateTime+" MST"), english.Count(r.Replicas, "replica"), cluster, r.Dir)
		return err
	}
}

// confirmCopy explains what it means to continue with a copy of a chunk server's directory, and
// asks for confirmation. The cluster must have lost the original: while that is up, the cluster
// refuses the copy.
func confirmCopy(ctx context.Context, env *cmdutil.Env, identity cs.Identity, dir string, believe, yes bool) error {
	question := fmt.Sprintf("Chunk server %d will lack everything that was written after %s was copied.\n", identity.Server, dir)
	plan, err := env.Admin().PlanRelease(ctx, []uint32{identity.Server}, true)
	if err != nil {
		return err
	}
	s := plan.Servers[0]
	if s.Active() {
		return admin.Errorf(admin.Refused,
			"chunk server %d is running from another directory (see \"pstorage stat\"), so this copy is not needed and can be "+
				"deleted", identity.Server)
	}
	question += fmt.Sprintf("It holds %s, including %d with no other replica", english.Count(s.Chunks, "chunk"), s.Lost)
	switch {
	case yes:
		return nil
	case s.Lost == 0:
		question += ".\n"
	case believe:
		question += ". Chunks with no other replica will be served from this old copy.\n"
	default:
		question += ". Chunks with no other replica remain offline unless you use --believe-files.\n"
	}
	return env.Confirm(question+"Is the server's most recent directory permanently lost?", "-y")
}
