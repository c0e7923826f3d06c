package transfer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"pstorage/backup/stream"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

// TakenByExport is the description of the snapshots that export takes itself.
const TakenByExport = "taken by export"

// interruptedSnapshot returns the snapshot that an interrupted run of the same command has taken;
// nil: there is none. The data in the incomplete file fits no other snapshot.
func interruptedSnapshot(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, volume string, o exportOptions) *metapb.Snapshot {
	id, begun := partialExport(o.output)
	if !begun {
		return nil
	}
	reply, err := meta.OpenSnapshot(ctx, &metapb.OpenSnapshotRequest{Id: id[:], ReadsParent: true})
	s := reply.GetSnapshot()
	if err != nil || s.GetPath() != "/"+strings.Trim(volume, "/") || s.GetDescription() != TakenByExport || s.GetName() != o.keep {
		return nil
	}
	fmt.Fprintf(env.Err, "going on with %s%s: what %s held at %s UTC\n", o.output, Partial, volume, time.Unix(s.GetCreatedUnix(), 0).UTC().Format(time.DateTime))
	return s
}

// partialExport returns the snapshot whose export an incomplete file has, if there is one.
func partialExport(output string) (id stream.ID, begun bool) {
	if output == "" {
		return id, false
	}
	f, err := os.Open(output + Partial)
	if err != nil {
		return id, false
	}
	defer f.Close()
	r, err := stream.NewReader(f)
	if err != nil {
		return id, false
	}
	return r.Header().Snapshot, true
}

// isPartialOf reports whether an incomplete file has the export of that snapshot.
func isPartialOf(output string, s *metapb.Snapshot) bool {
	id, begun := partialExport(output)
	return begun && id == contentsID(s)
}

// resumable reports whether the snapshot has to be kept, because a signal has ended the command and
// the same command can continue the export.
func resumable(ctx context.Context, s *metapb.Snapshot, o exportOptions) bool {
	return ctx.Err() != nil && isPartialOf(o.output, s)
}

// abandonExport deletes the temporary snapshot after the export has ended, or has failed other than
// by a signal: otherwise a nightly export that fails could leave one each time. It also removes the
// incomplete file, which fits no other snapshot and would make the next run fail. A complete export
// that could not get its name stays.
func abandonExport(s *metapb.Snapshot, drop func() error, output string, err error) error {
	if dropErr := drop(); dropErr != nil {
		return errors.Join(err, dropErr)
	}
	if err != nil && cmdutil.ExitCode(err) != cmdutil.ExitRefused && isPartialOf(output, s) {
		err = errors.Join(err, os.Remove(output+Partial))
	}
	return err
}
