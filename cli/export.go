package cli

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
	"golang.org/x/term"

	"pstorage/admin/size"
	"pstorage/backup"
	"pstorage/backup/stream"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/cli/print"
	"pstorage/meta/metapb"
)

const (
	// partial ends the name of an incomplete file.
	partial = ".partial"
	// cleanTime is how long a stopped command may take to remove its temporary resources.
	cleanTime = 10 * time.Second
)

func (a *app) outIsTerminal() bool {
	f, ok := print.Unescaped(a.out).(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// export writes a snapshot to the output in the options. If none is named, it takes one.
func (a *app) export(ctx context.Context, cmd *cobra.Command, name string, o exportOptions) error {
	if o.output != "" {
		if _, err := os.Lstat(o.output); err == nil {
			return coded(exitRefused, fmt.Errorf("%s is there already", o.output))
		}
	}
	meta, closer, err := a.connect(a)
	if err != nil {
		return err
	}
	defer closer.Close()
	found, drop, resumed, err := a.begin(ctx, cmd, meta, name, o)
	if err != nil {
		return err
	}
	err = a.exportSnapshot(ctx, meta, found, o)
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
func (a *app) begin(ctx context.Context, cmd *cobra.Command, meta metapb.MetaClient, name string, o exportOptions) (found *metapb.Snapshot, drop func() error, resumed bool, err error) {
	calling, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	if found = a.interruptedSnapshot(calling, meta, name, o); found == nil {
		found, drop, err = a.snapshotToExport(cmd, meta, name, o)
		return found, drop, false, err
	}
	if o.keep == "" {
		drop = func() error { return a.dropSnapshot(meta, found) }
	}
	return found, drop, true, nil
}

// snapshotToExport finds the named snapshot, or takes one. If drop is not nil, it deletes that
// snapshot again.
func (a *app) snapshotToExport(cmd *cobra.Command, meta metapb.MetaClient, name string, o exportOptions) (found *metapb.Snapshot, drop func() error, err error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
	defer cancel()
	if strings.ContainsRune(name, '@') {
		found, err = a.findSnapshot(ctx, meta, name)
		return found, nil, err
	}
	path, err := volumePath(name)
	if err != nil {
		return nil, nil, err
	}
	take := snapshotOptions{name: o.keep, description: takenByExport}
	if o.keep == "" && o.output == "" {
		take.description = a.takenNow(o.by)
		a.dropAbandoned(ctx, meta, path)
	}
	request, err := take.request([]string{path})
	if err != nil {
		return nil, nil, err
	}
	if o.keep == "" {
		if err := a.trackTemp(tempResource{Snapshot: request.Ids[0], Export: o.absolute()}); err != nil {
			return nil, nil, err
		}
	}
	taken, err := a.takeSnapshots(cmd, request)
	if err != nil {
		if o.keep == "" {
			a.dropUntaken(meta, request, err)
		}
		return nil, nil, err
	}
	if o.keep == "" {
		drop = func() error { return a.dropSnapshot(meta, taken[0]) }
	}
	return taken[0], drop, nil
}

// dropSnapshot deletes a temporary snapshot, even after the command was stopped.
func (a *app) dropSnapshot(meta metapb.MetaClient, s *metapb.Snapshot) error {
	ctx, cancel := context.WithTimeout(context.Background(), cleanTime)
	defer cancel()
	_, err := meta.DeleteSnapshot(ctx, &metapb.DeleteSnapshotRequest{Id: s.GetId()})
	return a.explainSnapshot("delete the snapshot that was taken", err)
}

// dropUntaken deletes a temporary snapshot after the request for it has failed. If the metadata
// servers have given no definite answer, the snapshot may exist, or may still be being taken.
func (a *app) dropUntaken(meta metapb.MetaClient, request *metapb.SnapshotRequest, err error) {
	if exitCode(err) == exitUnreachable {
		_ = a.dropSnapshot(meta, &metapb.Snapshot{Id: request.Ids[0]}) // most often there is none
	}
}

// contentsID returns the id that stands for a snapshot's contents in exports.
func contentsID(s *metapb.Snapshot) (id stream.ID) {
	if copy(id[:], s.GetOrigin()) == 0 {
		copy(id[:], s.GetId())
	}
	return id
}

func (a *app) exportSnapshot(ctx context.Context, meta metapb.MetaClient, found *metapb.Snapshot, o exportOptions) error {
	client, err := a.newBlockClient(meta)
	if err != nil {
		return err
	}
	defer client.Close()
	at := strings.TrimPrefix(found.GetPath(), "/") + "@" + snapshotText(found)
	h := stream.Header{Snapshot: contentsID(found), Size: int64(found.GetSize()), From: o.from, Created: found.GetCreatedUnix(), Name: at}
	if len(h.Name) > stream.MaxName {
		h.Name = ""
	}
	source, err := client.OpenSnapshot(ctx, found.GetPath(), snapshotUUID(found))
	if err != nil {
		return a.explainSnapshot("export "+at, err)
	}
	defer source.Close()
	s := backup.Source{Device: source}
	if o.since != "" {
		base, since, err := a.openBase(ctx, meta, client, found, o.since)
		if err != nil {
			return err
		}
		defer since.Close()
		h.Base, h.BaseSize = contentsID(base), since.Size()
		s.Changed = changedSince(source, since)
	}
	if o.output != "" {
		return a.exportToFile(ctx, s, h, o.output)
	}
	w, err := stream.NewWriter(print.Unescaped(a.out), h)
	if err != nil {
		return err
	}
	return backup.Export(ctx, s, w)
}

// openBase opens the snapshot that an incremental export is based on.
func (a *app) openBase(ctx context.Context, meta metapb.MetaClient, client *blockstore.Client, of *metapb.Snapshot, name string) (*metapb.Snapshot, *blockstore.Snapshot, error) {
	reply, err := meta.OpenSnapshot(ctx, &metapb.OpenSnapshotRequest{Path: of.GetPath(), Name: name, ReadsParent: true})
	if err != nil {
		return nil, nil, a.explainSnapshot("since "+name, err)
	}
	since, err := client.OpenSnapshot(ctx, of.GetPath(), snapshotUUID(reply.GetSnapshot()))
	return reply.GetSnapshot(), since, a.explainSnapshot("since "+name, err)
}

// changedSince returns a function that compares two snapshots of a volume.
func changedSince(s, since *blockstore.Snapshot) backup.Changed {
	return func(ctx context.Context, offset, length int64, most int) ([]block.Extent, error) {
		list, err := s.Changed(ctx, since, offset, length, most)
		out := make([]block.Extent, len(list))
		for i, c := range list {
			out[i] = block.Extent{Offset: c.Offset, Length: c.Length, Allocated: c.Changed, Zero: c.Zero}
		}
		return out, err
	}
}

// exportToFile continues the partial file, or begins one.
func (a *app) exportToFile(ctx context.Context, s backup.Source, h stream.Header, name string) (err error) {
	f, err := os.OpenFile(name+partial, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return coded(exitRefused, fmt.Errorf("%s: another export writes to it: %w", f.Name(), err))
	}
	w, done, err := stream.Resume(f, h)
	if errors.Is(err, stream.ErrOther) || errors.Is(err, stream.ErrFormat) {
		return coded(exitRefused, fmt.Errorf("%s: %w; remove it, or choose another name", f.Name(), err))
	}
	if err == nil && !done {
		err = backup.Export(ctx, s, w)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", f.Name(), err)
	}
	length, err := f.Seek(0, io.SeekEnd)
	if err == nil {
		err = complete(f, name)
	}
	if err == nil {
		a.say("exported %s to %s, %s", h.Name, name, size.Format(uint64(length)))
	}
	return err
}

// complete makes a file durable and then gives it its name. If the sync fails, it empties the file:
// its data may exist only in memory, and the next sync would report success.
func complete(f writtenFile, name string) error {
	if err := f.Sync(); err != nil {
		return errors.Join(err, f.Truncate(0))
	}
	return publish(f.Name(), name)
}

// writtenFile has the methods of an *os.File that complete uses.
type writtenFile interface {
	Name() string
	Sync() error
	Truncate(size int64) error
}

// publish gives a file its final name, durably. It does not replace another file.
func publish(from, to string) error {
	if err := os.Link(from, to); err != nil {
		if errors.Is(err, fs.ErrExist) {
			return coded(exitRefused, fmt.Errorf("%s is there already; what was exported is in %s", to, from))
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
