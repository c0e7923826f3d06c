package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/google/uuid"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

func CloneCommand(env *cmdutil.Env) *cobra.Command {
	var options cmdutil.VolumeOptions
	cmd := &cobra.Command{
		Use: "clone VOLUME@NAME NEW...", Short: "Make volumes that begin as a snapshot",
		Long: `Make a volume, or several at once, that holds what a snapshot shows, and is written to like any other. It is there at once, and takes no space until it is written to: what it
has not written itself it reads from the snapshot, which cannot be deleted meanwhile. What is not given is inherited from its folder; its chunks are
as large as the snapshot's.`,
		Example: `  pstorage -c pcs1 snapshot create golden --name v1
  pstorage -c pcs1 clone golden@v1 vm1
  pstorage -c pcs1 clone golden@v1 test/vm2 --replicas 2:1    # after: mkdir test
  pstorage -c pcs1 clone golden@v1 class/pc{01..30}`,
		Args: cmdutil.AtLeast("VOLUME@NAME", "NEW"), ValidArgsFunction: env.CompleteSnapshots,
		RunE: func(cmd *cobra.Command, args []string) error {
			paths, err := cmdutil.VolumePaths(args[1:])
			if err != nil {
				return err
			}
			attributes, err := options.Attributes()
			if err != nil {
				return err
			}
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				found, err := FindSnapshot(ctx, env, meta, args[0])
				if err != nil {
					return err
				}
				made, err := clone(ctx, env, meta, found, paths, attributes)
				return errors.Join(showClones(env, made, len(paths) > 1, views.NewSnapshot(found).At()), err)
			})
		},
	}
	options.InheritedFlags(cmd)
	return cmd
}

// clonesAtOnce is how many clones are requested at a time. The metadata servers commit them
// together.
const clonesAtOnce = 32

// clone makes a clone at each path, and returns those that were made. If one fails, the others are
// still made.
func clone(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, of *metapb.Snapshot, paths []string, attributes *metapb.Attributes) ([]views.Volume, error) {
	id, _ := uuid.FromBytes(of.GetId())
	made, errs := make([]*metapb.FileInfo, len(paths)), make([]error, len(paths))
	var g errgroup.Group
	g.SetLimit(clonesAtOnce)
	for i, path := range paths {
		g.Go(func() (err error) {
			made[i], err = meta.Clone(ctx, &metapb.CloneRequest{Path: of.GetPath(), Snapshot: id.String(), NewPath: path, Attributes: attributes})
			if err != nil {
				errs[i] = ExplainSnapshot(env, "clone "+views.NewSnapshot(of).At(), err)
			}
			return nil
		})
	}
	_ = g.Wait() // the errors are in errs
	var shown []views.Volume
	for i, file := range made {
		if errs[i] == nil {
			shown = append(shown, views.NewVolume(file))
		}
	}
	return shown, errors.Join(errs...)
}

// showClones shows the new clones. In JSON they are a list if several were requested.
func showClones(env *cmdutil.Env, made []views.Volume, several bool, of string) error {
	if len(made) == 0 {
		return nil
	}
	view := any(made)
	if !several {
		view = made[0]
	}
	return env.Show(view, func(w io.Writer) (err error) {
		for _, v := range made {
			_, err = fmt.Fprintf(w, "created %s, a clone of %s\n", v.Name, of)
		}
		return err
	})
}
