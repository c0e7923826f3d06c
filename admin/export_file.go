package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/backup/stream"
	"pstorage/meta/lockfile"
	"pstorage/meta/metapb"
)

// takenByExport is the description of the snapshots that an export takes itself.
const takenByExport = "taken by export"

// Exported describes a complete export file.
type Exported struct {
	Snapshot string // its name in the file
	Length   int64
}

// ExportToFile is Export to a new file, which is FILE.partial until it is complete. If the
// operation is cancelled or killed, the same call resumes it. The result is not nil once the file
// is complete, even if the temporary snapshot cannot be deleted then.
func (c *Client) ExportToFile(ctx context.Context, name, file string, o BackupOptions) (result *Exported, err error) {
	t := &transfer{Client: c, options: o.TransferOptions}
	if err := o.check(name, file); err != nil {
		return nil, err
	}
	if _, err := os.Lstat(file); err == nil {
		return nil, Errorf(Exists, "%s is there already", file)
	}
	found, temporary := t.interruptedSnapshot(ctx, name, file, o.Keep), o.Keep == ""
	resumed := found != nil
	if !resumed {
		if found, temporary, err = t.sourceSnapshot(ctx, "export", name, o.Keep, file); err != nil {
			return nil, err
		}
	}
	err = t.export(ctx, found, o, func(s backup.Source, h stream.Header) error {
		length, err := writeExport(ctx, s, h, file)
		if err == nil {
			result = &Exported{h.Name, length}
		}
		return err
	})
	switch {
	case !temporary:
		return result, err
	case err != nil && (resumed || resumable(ctx, found, file)): // another run may be writing it
		return result, fmt.Errorf("%w (the snapshot %s is kept: the same command, given again, goes on with it)", err, views.NewSnapshot(found).At())
	}
	return result, abandonExport(found, func() error { return t.dropSnapshot(found.GetId()) }, file, err)
}

// writeExport continues the partial file, or begins one.
func writeExport(ctx context.Context, s backup.Source, h stream.Header, name string) (length int64, err error) {
	f, err := os.OpenFile(name+partialSuffix, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := lockfile.TryLock(f); err != nil {
		return 0, Errorf(Refused, "%s: another export writes to it: %w", f.Name(), err)
	}
	w, done, err := stream.Resume(f, h)
	if errors.Is(err, stream.ErrOther) || errors.Is(err, stream.ErrFormat) {
		return 0, Errorf(Refused, "%s: %w; remove it, or choose another name", f.Name(), err)
	}
	if err == nil && !done {
		err = backup.Export(ctx, s, w)
	}
	if err != nil {
		return 0, fmt.Errorf("%s: %w", f.Name(), err)
	}
	if length, err = f.Seek(0, io.SeekEnd); err != nil {
		return 0, err
	}
	return length, completeFile(f, name)
}

// interruptedSnapshot returns the snapshot that an interrupted run of the same export has taken;
// nil: there is none. The data in the incomplete file fits no other snapshot.
func (t *transfer) interruptedSnapshot(ctx context.Context, volume, file, keep string) *metapb.Snapshot {
	id, begun := partialExport(file)
	if !begun {
		return nil
	}
	s, err := t.findSnapshot(ctx, views.UUIDText(id[:]))
	if err != nil || s.GetPath() != NamespacePath(volume) || s.GetDescription() != takenByExport || s.GetName() != keep {
		return nil
	}
	t.notify(Info, "going on with %s%s: what %s held at %s UTC", file, partialSuffix, volume, time.Unix(s.GetCreatedUnix(), 0).UTC().Format(time.DateTime))
	return s
}

// partialExport returns the snapshot whose export an incomplete file has, if there is one.
func partialExport(output string) (id stream.ID, begun bool) {
	if output == "" {
		return id, false
	}
	f, err := os.Open(output + partialSuffix)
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
func resumable(ctx context.Context, s *metapb.Snapshot, output string) bool {
	return ctx.Err() != nil && isPartialOf(output, s)
}

// abandonExport deletes the temporary snapshot after the export has ended, or has failed other than
// by a signal: otherwise a nightly export that fails could leave one each time. It also removes the
// incomplete file, which fits no other snapshot and would make the next run fail. A complete export
// that could not get its name stays.
func abandonExport(s *metapb.Snapshot, drop func() error, output string, err error) error {
	if dropErr := drop(); dropErr != nil {
		return errors.Join(err, dropErr)
	}
	if err != nil && !isConflict(err) && isPartialOf(output, s) {
		err = errors.Join(err, os.Remove(output+partialSuffix))
	}
	return err
}
