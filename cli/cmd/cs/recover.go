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
		Use: "cs-recover -r DIR", Short: "Go on with an old copy of a chunk server's folder when the original is lost for good",
		Long: `Have the cluster take an old copy of a chunk server's folder (a restored backup, a machine set back to a snapshot) for that chunk server. Without this it is
refused: it lacks what was written since it was copied. This is for when the folder that was in use last is lost for good; else start the chunk server there.

Nothing old is served. The copy is compared with the other copies in the cluster, and gets what it lacks, which is quicker than making a new chunk server. Chunks
of which no other server has a copy stay offline.

--believe-files serves these too, as they are in the copy: what was written to them since is lost, and blocks of different times may be
beside each other. Check the file systems in these volumes. It can also be given later: stop the chunk server, and repeat the command with it.`,
		Example: "  pstorage -c pcs1 cs-recover -r /pstorage/pcs1-cs\n  pstorage -c pcs1 cs-recover -r /pstorage/pcs1-cs --believe-files",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVarP(&o.dir, "repository", "r", "", "`DIR` given to make-cs (default: the only one made on this machine)")
	cmd.Flags().BoolVar(&o.believe, "believe-files", false, "serve what the copy has of chunks that no other server has")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "do not ask")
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
		_, err := fmt.Fprintf(w, "chunk server %d goes on with its folder as of %s: %d copies will be compared with others\nstart it: pstorage -c %s csd -r %s\n",
			r.ID, r.AsOf.Format(time.DateTime+" MST"), r.Replicas, cluster, r.Dir)
		return err
	}
}

// confirmCopy explains what it means to continue with a copy of a chunk server's directory, and
// asks for confirmation. The cluster must have lost the original: while that is up, the cluster
// refuses the copy.
func confirmCopy(ctx context.Context, env *cmdutil.Env, identity cs.Identity, dir string, believe, yes bool) error {
	question := fmt.Sprintf("Chunk server %d: what was written since %s was copied is missing there.\n", identity.Server, dir)
	plan, err := env.Admin().PlanRelease(ctx, []uint32{identity.Server}, true)
	if err != nil {
		return err
	}
	s := plan.Servers[0]
	if s.Active() {
		return admin.Errorf(admin.Refused,
			"chunk server %d is up, from another folder (stat says where): this copy is not needed, and can be removed", identity.Server)
	}
	question += fmt.Sprintf("%d chunks count on the server; %d of them have no other copy", s.Chunks, s.Lost)
	switch {
	case yes:
		return nil
	case s.Lost == 0:
		question += ".\n"
	case believe:
		question += ", and will be served as they are here.\n"
	default:
		question += ", and stay offline (--believe-files serves them as they are here).\n"
	}
	return env.Confirm(question+"Is the folder that was in use last lost for good?", "-y")
}
