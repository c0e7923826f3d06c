package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/size"
	"pstorage/backup"
	"pstorage/backup/stream"
	"pstorage/blockstore"
	"pstorage/cli/cmd/snapshot"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/meta/metapb"
)

const (
	// Partial ends the name of an incomplete file.
	Partial = ".partial"
	// cleanTime is how long a stopped command may take to remove its temporary resources.
	cleanTime = 10 * time.Second
)

// export writes a snapshot to the output in the options. If none is named, it takes one.
func export(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command, name string, o exportOptions) error {
	if o.output != "" {
		if _, err := os.Lstat(o.output); err == nil {
			return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s is there already", o.output))
		}
	}
	meta, closer, err := env.Connect()
	if err != nil {
		return err
	}
	defer closer.Close()
	found, drop, resumed, err := begin(ctx, env, cmd, meta, name, o)
	if err != nil {
		return err
	}
	err = exportSnapshot(ctx, env, meta, found, o)
	switch {
	case drop == nil:
		return err
	case err != nil && (resumed || resumable(ctx, found, o)): // another run may be writing it
		return fmt.Errorf("%w (the snapshot %s@%s is kept: the same command, given again, goes on with it)", err, found.GetPath()[1:], snapshotText(found))
	}
	return abandonExport(found, drop, o.output, err)
}

// begin returns the snapshot of an interrupted run of the same command, or else that of
// snapshotToExport.
func begin(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command, meta metapb.MetaClient, name string, o exportOptions) (found *metapb.Snapshot, drop func() error, resumed bool, err error) {
	calling, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	if found = interruptedSnapshot(calling, env, meta, name, o); found == nil {
		found, drop, err = snapshotToExport(env, cmd, meta, name, o)
		return found, drop, false, err
	}
	if o.keep == "" {
		drop = func() error { return dropSnapshot(env, meta, found) }
	}
	return found, drop, true, nil
}

// snapshotToExport finds the named snapshot, or takes one. If drop is not nil, it deletes that
// snapshot again.
func snapshotToExport(env *cmdutil.Env, cmd *cobra.Command, meta metapb.MetaClient, name string, o exportOptions) (found *metapb.Snapshot, drop func() error, err error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), env.Timeout)
	defer cancel()
	if strings.ContainsRune(name, '@') {
		found, err = snapshot.FindSnapshot(ctx, env, meta, name)
		return found, nil, err
	}
	path, err := cmdutil.VolumePath(name)
	if err != nil {
		return nil, nil, err
	}
	take := snapshot.SnapshotOptions{Name: o.keep, Description: TakenByExport}
	if o.keep == "" && o.output == "" {
		take.Description = TakenNow(env, o.by)
		DropAbandoned(ctx, env, meta, path)
	}
	request, err := take.Request([]string{path})
	if err != nil {
		return nil, nil, err
	}
	if o.keep == "" {
		if err := trackTemp(env, TempResource{Snapshot: request.Ids[0], Export: o.absolute()}); err != nil {
			return nil, nil, err
		}
	}
	taken, err := snapshot.TakeSnapshots(env, cmd, request)
	if err != nil {
		if o.keep == "" {
			dropUntaken(env, meta, request, err)
		}
		return nil, nil, err
	}
	if o.keep == "" {
		drop = func() error { return dropSnapshot(env, meta, taken[0]) }
	}
	return taken[0], drop, nil
}

// dropSnapshot deletes a temporary snapshot, even after the command was stopped.
func dropSnapshot(env *cmdutil.Env, meta metapb.MetaClient, s *metapb.Snapshot) error {
	ctx, cancel := context.WithTimeout(context.Background(), cleanTime)
	defer cancel()
	_, err := meta.DeleteSnapshot(ctx, &metapb.DeleteSnapshotRequest{Id: s.GetId()})
	return snapshot.ExplainSnapshot(env, "delete the snapshot that was taken", err)
}

// dropUntaken deletes a temporary snapshot after the request for it has failed. If the metadata
// servers have given no definite answer, the snapshot may exist, or may still be being taken.
func dropUntaken(env *cmdutil.Env, meta metapb.MetaClient, request *metapb.SnapshotRequest, err error) {
	if cmdutil.ExitCode(err) == cmdutil.ExitUnreachable {
		_ = dropSnapshot(env, meta, &metapb.Snapshot{Id: request.Ids[0]}) // most often there is none
	}
}

// contentsID returns the id that stands for a snapshot's contents in exports.
func contentsID(s *metapb.Snapshot) (id stream.ID) {
	if copy(id[:], s.GetOrigin()) == 0 {
		copy(id[:], s.GetId())
	}
	return id
}

func exportSnapshot(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, found *metapb.Snapshot, o exportOptions) error {
	client, err := env.Admin().BlockClient()
	if err != nil {
		return err
	}
	defer client.Close()
	at := strings.TrimPrefix(found.GetPath(), "/") + "@" + snapshotText(found)
	h := stream.Header{Snapshot: contentsID(found), Size: int64(found.GetSize()), From: o.from, Created: found.GetCreatedUnix(), Name: at}
	if len(h.Name) > stream.MaxName {
		h.Name = ""
	}
	source, err := client.OpenSnapshot(ctx, found.GetPath(), snapshot.SnapshotUUID(found))
	if err != nil {
		return snapshot.ExplainSnapshot(env, "export "+at, err)
	}
	defer source.Close()
	s := backup.Source{Device: source}
	if o.since != "" {
		base, since, err := openBase(ctx, env, meta, client, found, o.since)
		if err != nil {
			return err
		}
		defer since.Close()
		h.Base, h.BaseSize = contentsID(base), since.Size()
		s.Changed = snapshot.ChangedSince(source, since)
	}
	if o.output != "" {
		return exportToFile(ctx, env, s, h, o.output)
	}
	w, err := stream.NewWriter(print.Unescaped(env.Out), h)
	if err != nil {
		return err
	}
	return backup.Export(ctx, s, w)
}

// openBase opens the snapshot that an incremental export is based on.
func openBase(ctx context.Context, env *cmdutil.Env, meta metapb.MetaClient, client *blockstore.Client, of *metapb.Snapshot, name string) (*metapb.Snapshot, *blockstore.Snapshot, error) {
	reply, err := meta.OpenSnapshot(ctx, &metapb.OpenSnapshotRequest{Path: of.GetPath(), Name: name, ReadsParent: true})
	if err != nil {
		return nil, nil, snapshot.ExplainSnapshot(env, "since "+name, err)
	}
	since, err := client.OpenSnapshot(ctx, of.GetPath(), snapshot.SnapshotUUID(reply.GetSnapshot()))
	return reply.GetSnapshot(), since, snapshot.ExplainSnapshot(env, "since "+name, err)
}

// exportToFile continues the partial file, or begins one.
func exportToFile(ctx context.Context, env *cmdutil.Env, s backup.Source, h stream.Header, name string) (err error) {
	f, err := os.OpenFile(name+Partial, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s: another export writes to it: %w", f.Name(), err))
	}
	w, done, err := stream.Resume(f, h)
	if errors.Is(err, stream.ErrOther) || errors.Is(err, stream.ErrFormat) {
		return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s: %w; remove it, or choose another name", f.Name(), err))
	}
	if err == nil && !done {
		err = backup.Export(ctx, s, w)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", f.Name(), err)
	}
	length, err := f.Seek(0, io.SeekEnd)
	if err == nil {
		err = Complete(f, name)
	}
	if err == nil {
		env.Say("exported %s to %s, %s", h.Name, name, size.Format(uint64(length)))
	}
	return err
}

// Complete makes a file durable and then gives it its name. If the sync fails, it empties the file:
// its data may exist only in memory, and the next sync would report success.
func Complete(f writtenFile, name string) error {
	if err := f.Sync(); err != nil {
		return errors.Join(err, f.Truncate(0))
	}
	return Publish(f.Name(), name)
}

// writtenFile has the methods of an *os.File that complete uses.
type writtenFile interface {
	Name() string
	Sync() error
	Truncate(size int64) error
}

// Publish gives a file its final name, durably. It does not replace another file.
func Publish(from, to string) error {
	if err := os.Link(from, to); err != nil {
		if errors.Is(err, fs.ErrExist) {
			return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s is there already; what was exported is in %s", to, from))
		}
		if err := os.Rename(from, to); err != nil { // some file systems have no links
			return err
		}
	} else if err := os.Remove(from); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(to))
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Sync()
}
