package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/backup/stream"
	"pstorage/internal/lockfile"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// BackupOptions are the options of an export.
type BackupOptions struct {
	TransferOptions
	Since string // export only the changes since this snapshot of the volume, a name, UUID or contents ID
	Keep  string // name under which the snapshot that the export takes is kept
	From  int64  // leave out the bytes before this offset, which the importing side has; not for files
}

func (o BackupOptions) check(name, file string) error {
	switch {
	case o.From < 0 || o.From > 0 && file != "":
		return Errorf(Invalid, "--from %d applies only to pipes; an export to a file resumes automatically", o.From)
	case o.Keep != "" && strings.ContainsRune(name, '@'):
		return Errorf(Invalid, "--keep cannot be used when exporting an existing snapshot")
	}
	return nil
}

// Export writes a snapshot, VOLUME@NAME, to a stream. Given a volume, it takes a snapshot and
// deletes it afterwards.
func (c *Client) Export(ctx context.Context, name string, w io.Writer, o BackupOptions) error {
	if w == nil {
		return errMissing("writer")
	}
	t := &transfer{Client: c, options: o.TransferOptions}
	if err := o.check(name, ""); err != nil {
		return err
	}
	return t.withSnapshot(ctx, "export", name, o.Keep, func(found *metapb.Snapshot) error {
		return t.export(ctx, found, o, func(s backup.Source, h stream.Header) error {
			out, err := stream.NewWriter(w, h)
			if err != nil {
				return err
			}
			return backup.Export(ctx, s, out)
		})
	})
}

// withSnapshot calls f with the named snapshot, or with one that it takes of the named volume.
func (t *transfer) withSnapshot(ctx context.Context, command, name, keep string, f func(*metapb.Snapshot) error) error {
	found, temporary, err := t.sourceSnapshot(ctx, command, name, keep, "")
	if err != nil {
		return err
	}
	if err = f(found); temporary {
		err = errors.Join(err, t.dropSnapshot(found.GetId()))
	}
	return err
}

// isSnapshotUUID reports whether a name is a UUID that no volume has as its name.
func (c *Client) isSnapshotUUID(ctx context.Context, name string) bool {
	if _, ok := fsm.ParseSnapshotID(name); !ok {
		return false
	}
	_, err := c.lookup(ctx, "/"+name)
	return status.Code(err) == codes.NotFound
}

// sourceSnapshot finds the named snapshot, or takes one. That is temporary unless keep names it.
// file is where it is exported to, if the export can be resumed.
func (t *transfer) sourceSnapshot(ctx context.Context, command, name, keep, file string) (_ *metapb.Snapshot, temporary bool, err error) {
	if strings.ContainsRune(name, '@') || keep == "" && t.isSnapshotUUID(ctx, name) {
		found, err := t.findSnapshot(ctx, name)
		return found, false, err
	}
	path, err := volumePath(name)
	if err != nil {
		return nil, false, err
	}
	ctx = context.WithoutCancel(ctx) // nobody would know whether an interrupted request has succeeded
	id, temporary := uuid.New(), keep == ""
	request := &metapb.SnapshotRequest{Paths: []string{path}, Ids: [][]byte{id[:]}, Name: keep, Description: takenByExport}
	if file != "" {
		file, _ = filepath.Abs(file) // without a working directory, opening the file fails as well
	} else if temporary {
		request.Description = t.takenNow(command)
		t.dropAbandoned(ctx, path)
	}
	if temporary {
		if err := t.track(TempResource{Snapshot: id[:], Export: file}); err != nil {
			return nil, false, err
		}
	}
	taken, err := t.takeSnapshots(ctx, request)
	if err != nil {
		if temporary {
			t.dropUntaken(request, err)
		}
		return nil, false, err
	}
	return taken[0], temporary, nil
}

// contentsID returns the id that stands for a snapshot's contents in exports.
func contentsID(s *metapb.Snapshot) (id stream.ID) {
	copy(id[:], fsm.Origin(s))
	return id
}

// exportedIDs returns a snapshot's UUID in exports, and its contents ID if that differs. An
// imported snapshot passes on those of its original.
func exportedIDs(s *metapb.Snapshot) (id, contents stream.ID) {
	copy(id[:], s.GetId())
	copy(id[:], views.OriginOf(s))
	if id != contentsID(s) {
		contents = contentsID(s)
	}
	return id, contents
}

// findBase finds a snapshot of a volume by its name, its UUID, its contents ID or its UUID in
// exports.
func (t *transfer) findBase(ctx context.Context, path, name string) (*metapb.Snapshot, error) {
	reply, err := callMeta(ctx, t.Client, metapb.MetaClient.OpenSnapshot,
		&metapb.OpenSnapshotRequest{Path: path, Name: name, ReadsParent: true, KnowsMasks: true})
	id, isID := fsm.ParseSnapshotID(name)
	if status.Code(err) != codes.NotFound || !isID {
		return reply.GetSnapshot(), err
	}
	all, listErr := callMeta(ctx, t.Client, metapb.MetaClient.ListSnapshots, &metapb.ListSnapshotsRequest{Path: path})
	var exported []*metapb.Snapshot
	for _, s := range slices.DeleteFunc(all.GetSnapshots(), (*metapb.Snapshot).GetDeleting) {
		if contentsID(s) == stream.ID(id) {
			return s, nil
		}
		if chosen, _ := exportedIDs(s); chosen == stream.ID(id) {
			exported = append(exported, s)
		}
	}
	if len(exported) == 1 { // a chosen UUID can have been used twice
		return exported[0], nil
	}
	return nil, cmp.Or(listErr, err)
}

// export opens a snapshot, and the base of an incremental export, and passes them to write.
func (t *transfer) export(ctx context.Context, found *metapb.Snapshot, o BackupOptions, write func(backup.Source, stream.Header) error) error {
	client, err := t.BlockClient()
	if err != nil {
		return err
	}
	defer client.Close()
	view := views.NewSnapshot(found)
	h := stream.Header{Size: wholeSectors(int64(view.Size)), From: o.From, Created: view.Created, Name: view.At()}
	h.Snapshot, h.Contents = exportedIDs(found)
	if len(h.Name) > stream.MaxName {
		h.Name = ""
	}
	source, err := client.OpenSnapshot(ctx, found.GetPath(), view.UUID)
	if err != nil {
		return t.explainSnapshot("export "+view.At(), err)
	}
	defer source.Close()
	t.Scrubber().warnIfDiverged(ctx, found.GetPath())
	s := backup.Source{Device: t.watch(source)}
	if o.Since != "" {
		base, err := t.findBase(ctx, found.GetPath(), o.Since)
		if err != nil {
			return t.explainSnapshot("since "+o.Since, err)
		}
		since, err := client.OpenSnapshot(ctx, found.GetPath(), views.UUIDText(base.GetId()))
		if err != nil {
			return t.explainSnapshot("since "+o.Since, err)
		}
		defer since.Close()
		if since.Size() > h.Size {
			return Errorf(Refused, "cannot export the changes since %s, because that snapshot is larger than %s; "+
				"choose an earlier snapshot, or start over with a full export", o.Since, view.At())
		}
		if base.GetDataGeneration() != found.GetDataGeneration() {
			t.notify(Warning, "snapshot %s predates an upgrade or a repair; if its export does too, "+
				"that may contain outdated blocks, so start over with a full export", o.Since)
		}
		h.Base, h.BaseContents = exportedIDs(base)
		h.BaseSize, s.Changed = since.Size(), changedSince(source, since)
	}
	return write(s, h)
}

// CheckExport reads and verifies a whole export, and describes it. With an error, the view has what
// was read before it. name is the subject of errors.
func CheckExport(name string, in io.Reader) (view views.ExportFile, err error) {
	if in == nil {
		return view, errMissing("reader")
	}
	r, err := stream.NewReader(in)
	if err != nil {
		return view, explainExport(name, err)
	}
	h := r.Header()
	view = views.NewExportFile(&h)
	for buffer := make([]byte, stream.MaxData); ; {
		rec, err := r.Next(buffer)
		switch {
		case errors.Is(err, io.EOF):
			view.Complete = true
			return view, nil
		case err != nil:
			return view, explainExport(name, err)
		}
		view.Add(rec)
	}
}

// explainExport explains an error of a stream.
func explainExport(name string, err error) error {
	if errors.Is(err, stream.ErrFormat) || errors.Is(err, stream.ErrTruncated) {
		return Errorf(Damaged, "%s: %w", name, err)
	}
	return err
}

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
	if file == "" {
		return nil, Errorf(Invalid, "the file name is empty")
	}
	t := &transfer{Client: c, options: o.TransferOptions}
	if err := o.check(name, file); err != nil {
		return nil, err
	}
	if _, err := os.Lstat(file); err == nil {
		return nil, Errorf(Exists, "%s already exists", file)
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
		return result, fmt.Errorf("%w (snapshot %s was kept; run the same command again to resume)", err, views.NewSnapshot(found).At())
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
		return 0, Errorf(Refused, "%s is in use by another export: %w", f.Name(), err)
	}
	w, done, err := stream.Resume(f, h)
	if errors.Is(err, stream.ErrOther) || errors.Is(err, stream.ErrFormat) {
		return 0, Errorf(Refused, "%s: %w; delete the file or choose another name", f.Name(), err)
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
	t.notify(Info, "resuming %s%s from the snapshot of %s taken at %s UTC", file, partialSuffix,
		volume, time.Unix(s.GetCreatedUnix(), 0).UTC().Format(time.DateTime))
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
	h := r.Header()
	return h.ContentsID(), true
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
