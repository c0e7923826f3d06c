package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

// CheckInterval is after how many polls flatten checks that a client is still flattening the
// volume.
const CheckInterval = 10

// errFlattenCancelled means that flattening was cancelled by another command.
var errFlattenCancelled = errors.New("flattening was cancelled")

func FlattenCommand(env *cmdutil.Env) *cobra.Command {
	var cancel bool
	cmd := &cobra.Command{
		Use: "flatten VOLUME", Short: "Make a clone independent of its snapshot",
		Long: `Copy into a clone what it still reads from the snapshot that it was made of, and wait until it needs that no more. Whoever has the volume open copies, in the background,
under the limits of recovery, and goes on if this command is ended; a volume that nobody has open is opened by this command. Snapshots of the clone itself have to be
deleted before, and none is taken meanwhile.`,
		Example: "  pstorage -c pcs1 flatten vm1\n  pstorage -c pcs1 flatten vm1 --cancel",
		Args:    cmdutil.Exactly("VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := cmdutil.VolumePath(args[0])
			if err != nil {
				return err
			}
			if !cancel {
				return flatten(cmd.Context(), env, path)
			}
			return env.WithMeta(cmd, func(ctx context.Context, meta metapb.MetaClient) error {
				f, err := meta.Flatten(ctx, &metapb.FlattenRequest{Path: path, Cancel: true})
				if err == nil {
					env.Say("%s", state(path[1:], f))
				}
				return env.Explain("flatten "+path[1:], err)
			})
		},
	}
	cmd.Flags().BoolVar(&cancel, "cancel", false, "leave it a clone")
	return cmd
}

// state says from which snapshot a volume still reads, if any.
func state(name string, f *metapb.FileInfo) string {
	if o := f.GetParent(); o != nil {
		return fmt.Sprintf("%s is a clone of %s@%s", name, o.GetPath()[1:], o.GetName())
	}
	return name + " needs no other volume"
}

// flatten flattens a volume. If no other client has the volume open, this process copies the data.
func flatten(ctx context.Context, env *cmdutil.Env, path string) error {
	meta, closer, err := env.Connect()
	if err != nil {
		return err
	}
	defer closer.Close()
	w := &flattenWait{Env: env, meta: meta, path: path}
	defer func() {
		for _, h := range w.held {
			_ = h.Close() // flushes the copied data; the volume still reads the rest from its snapshot
		}
	}()
	for {
		if err := w.begin(ctx); err != nil {
			return err
		}
		flat, err := w.await(ctx)
		if err != nil {
			return err
		}
		if flat != nil {
			env.Say("%s", state(path[1:], flat))
			return nil
		}
	}
}

// flattenWait waits until a volume is flat.
type flattenWait struct {
	*cmdutil.Env
	meta metapb.MetaClient
	path string
	held []io.Closer
	said string
}

// begin has the volume's client flatten it. If no client has the volume open, it opens the volume
// here.
func (w *flattenWait) begin(ctx context.Context) error {
	for range cmdutil.HoldTries {
		free, err := w.ask(ctx)
		if len(free) == 0 {
			return w.Explain("flatten "+w.path[1:], err)
		}
		h, err := w.Hold(ctx, w.Env, w.meta, free)
		if h != nil {
			w.held = append(w.held, h)
		}
		if err != nil && !cmdutil.Busy(err) {
			return w.Explain("flatten "+w.path[1:], err)
		}
	}
	return cmdutil.Coded(cmdutil.ExitUnreachable, fmt.Errorf("flatten %s: it is opened and closed by others all the time; try again", w.path[1:]))
}

func (w *flattenWait) ask(ctx context.Context) (free []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, w.Timeout)
	defer cancel()
	_, err = w.meta.Flatten(ctx, &metapb.FlattenRequest{Path: w.path})
	return notOpen(err), err
}

// await polls the volume for a while. It returns the volume when it is flat.
func (w *flattenWait) await(ctx context.Context) (*metapb.FileInfo, error) {
	for range CheckInterval {
		f, err := w.look(ctx)
		switch {
		case err != nil:
			return nil, w.Explain("flatten "+w.path[1:], err)
		case f.GetParent() == nil:
			return f, nil
		case !f.GetFlattening():
			return nil, cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s: %w", w.path[1:], errFlattenCancelled))
		}
		w.progress(f)
		timer := time.NewTimer(cmdutil.PollEvery)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return nil, ctx.Err()
		}
	}
	return nil, nil
}

func (w *flattenWait) look(ctx context.Context) (*metapb.FileInfo, error) {
	return w.Lookup(ctx, w.meta, w.path)
}

// progress reports the number of chunks that the volume has, whenever that has grown. It cannot
// exceed the number of the snapshot's chunks.
func (w *flattenWait) progress(f *metapb.FileInfo) {
	most := uint64(0)
	if size := f.GetEffective().GetChunkSize(); size > 0 {
		most = (min(f.GetSize(), f.GetParent().GetSize()) + size - 1) / size
	}
	line := fmt.Sprintf("%s: %d chunks, at most %d more", w.path[1:], f.GetChunks(), most-min(most, f.GetChunks()))
	if line != w.said && !w.JSON {
		fmt.Fprintln(w.Err, line)
		w.said = line
	}
}
