package backupops

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"

	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/backup/repo"
	"pstorage/backup/stream"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// Destination is what a Restore needs from a cluster. Its errors are ready to be shown to the user.
type Destination interface {
	Namespace
	Tenancy
	// BackupClusterID returns the ID by which backups identify the cluster.
	BackupClusterID(ctx context.Context) (string, error)
	// Find returns a volume or directory, or nil if there is none. what is the subject of its error.
	Find(ctx context.Context, what, path string) (*metapb.FileInfo, error)
	// ParentOf returns the directory in which a volume is to be created.
	ParentOf(ctx context.Context, path string) (*metapb.FileInfo, error)
	// CheckNewName refuses a path that a user must not give to a new volume.
	CheckNewName(path string) error
	// Attributes converts attributes for a request.
	Attributes(ctx context.Context, values attr.Values) (*metapb.Attributes, error)
	// CheckWritable refuses attributes with which the writes to a volume would block.
	CheckWritable(ctx context.Context, path string, values attr.Values) error
	// Create creates a volume or directory. The code is that of the metadata servers' reply.
	Create(ctx context.Context, request *metapb.CreateRequest) (*metapb.FileInfo, codes.Code, error)
	// Import opens an incomplete volume and calls fill. If that succeeds, it completes the volume.
	Import(ctx context.Context, path string, f *metapb.FileInfo, h stream.Header, fill func(backup.Sink) error) error
	// ScheduleSnapshots sets the snapshot schedule of a volume.
	ScheduleSnapshots(ctx context.Context, path string, s *views.Schedule) error
	// SetExport creates or replaces an NBD export. what is the subject of its error.
	SetExport(ctx context.Context, what string, e *metapb.Export) error
	// SnapshotsOf lists the snapshots of a volume that are not being deleted.
	SnapshotsOf(ctx context.Context, path string) ([]*metapb.Snapshot, error)
	// DropSnapshots is that of Cluster.
	DropSnapshots(list ...*metapb.Snapshot)
	// Infof and Warnf notify the user.
	Infof(format string, args ...any)
	Warnf(format string, args ...any)
}

// Restore is the restore of one volume. It is an import whose snapshot is the ID of the backup.
type Restore struct {
	to        Destination
	repo      *repo.Repository
	options   options
	b         *repo.Backup
	m         Metadata
	path      string
	overrides attr.Values
	guarded   bool   // NBD clients must not reach the volume until its access is restored
	schedule  string // that backed up the original, and that the administrator is reminded of
	serial    []byte // of the original LUN; nil: the volume gets a new one
}

// NewRestore prepares the restore of a backup to a volume of the given name. overrides replace the
// recorded attributes.
func (c Catalog) NewRestore(ctx context.Context, to Destination, b *repo.Backup, name string, overrides attr.Values) (*Restore, error) {
	m, err := MetadataOf(b)
	if err != nil {
		return nil, err
	}
	run := &Restore{to: to, repo: c.Repo, options: c.options(), b: b, m: m, path: pathOf(name), overrides: overrides}
	if run.path == "/" {
		return nil, errorf(ErrInvalid, "a volume name is required")
	}
	if !isAcceptedName(name) {
		return nil, errorf(ErrInvalid, "invalid volume name %q; choose another name with %s", name, run.options.to)
	}
	_, err = to.Attributes(ctx, overrides)
	return run, err
}

func pathOf(name string) string { return "/" + strings.Trim(name, "/") }

// Volume returns the name of the new volume.
func (run *Restore) Volume() string { return run.path[1:] }

func (run *Restore) subject() string { return "restore " + run.Volume() }

// Demand returns the data that is still to be written, or nil if there is none or that is unknown.
func (run *Restore) Demand(ctx context.Context) *metapb.SpaceDemand {
	f, err := run.to.Find(ctx, run.subject(), run.path)
	if err != nil || f != nil && f.GetIncoming() == nil || run.m.Directory || run.b.Stats.Data <= 0 {
		return nil
	}
	values := overridden(run.m.Effective, run.overrides)
	maps.DeleteFunc(values, func(name, _ string) bool { return name != "replicas" && name != "failure-domain" })
	attributes, err := run.to.Attributes(ctx, values)
	if err != nil {
		return nil
	}
	left := min(run.b.Stats.Data, max(run.b.Size-int64(f.GetIncoming().GetUpto()), 0))
	return &metapb.SpaceDemand{Volume: &metapb.PlacementQuery{Path: run.path, Attributes: attributes}, Bytes: uint64(left)}
}

// Run restores the volume without its target and exports. progress receives positions in it.
func (run *Restore) Run(ctx context.Context, progress func(int64)) error {
	switch existed, err := run.restore(ctx, progress); {
	case err != nil:
		return err
	case existed: // it may have been modified since
		return errorf(ErrExists, "%s already exists, and was restored from this backup earlier; choose another name with %s", run.Volume(), run.options.to)
	}
	if run.m.Target != nil || len(run.m.Exports) > 0 {
		warnOfLostAccess(run.to, run.Volume())
	}
	return nil
}

// restore creates the volume or resumes its restore. existed reports that it was already complete.
func (run *Restore) restore(ctx context.Context, progress func(int64)) (existed bool, err error) {
	f, err := run.to.Find(ctx, run.subject(), run.path)
	from := f.GetLabels()[views.RestoredLabel]
	switch {
	case err != nil:
		return false, err
	case f == nil:
		if f, err = run.create(ctx); err != nil {
			return false, err
		}
	case bytes.Equal(f.GetIncoming().GetSnapshot(), run.b.ID[:]):
		run.to.Infof("resuming the restore of %s", run.path[1:])
	case f.GetIncoming() != nil && from != "":
		return false, errorf(ErrExists, "the restore of backup %s to %s is incomplete; restore that backup to resume, or delete the volume",
			views.ShortID(from), run.path[1:])
	case from == run.b.ID.String():
		return true, run.dropFinalSnapshot(ctx)
	default:
		return false, errorf(ErrExists, "%s already exists, and a restore never overwrites a volume; rename it, or restore this backup alone with %s",
			run.path[1:], run.options.to)
	}
	header := stream.Header{Snapshot: stream.ID(run.b.ID), Size: ExactLength(run.b)}
	err = run.to.Import(ctx, run.path, f, header, func(sink backup.Sink) error {
		sink.Progress = progress
		if o := run.m.Ownership; o != nil {
			if err := setOwnership(ctx, run.to, f.GetId(), *o); err != nil {
				return err
			}
		}
		return run.fill(ctx, sink, header.Size)
	})
	if err != nil && !run.isComplete(ctx, f) {
		return false, run.explainIncomplete(err)
	}
	return false, run.dropFinalSnapshot(ctx)
}

// fill writes the data and everything else that a complete volume has, so that a repeated restore
// has nothing to add to it.
func (run *Restore) fill(ctx context.Context, sink backup.Sink, size int64) error {
	note := sink.Note // a resumed restore must meet the damage that a salvage has skipped
	sink.Note = func(upto int64) error { return note(max(sink.Upto, run.repo.IntactUpto(run.b, upto))) }
	err := backup.Fill(ctx, sink, func(from int64, yield func(int64, []byte) error) error {
		return run.repo.Read(ctx, run.b, from-from%repo.BlockSize, func(offset int64, data []byte) error {
			if length := size - offset; length < int64(len(data)) { // a file must have zeros beyond its end
				data = slices.Concat(data[:length], make([]byte, int64(len(data))-length))
			}
			return yield(offset, data)
		})
	})
	if err == nil && run.m.SnapshotSchedule != nil {
		err = run.to.ScheduleSnapshots(ctx, run.path, run.m.SnapshotSchedule)
	}
	if err == nil && run.guarded {
		err = run.to.SetExport(ctx, "restrict access to "+run.Volume(), guardOf(run.b, run.path))
	}
	return err
}

// dropFinalSnapshot deletes the snapshot that has ended the import.
func (run *Restore) dropFinalSnapshot(ctx context.Context) error {
	all, err := run.to.SnapshotsOf(context.WithoutCancel(ctx), run.path)
	run.to.DropSnapshots(slices.DeleteFunc(all, func(s *metapb.Snapshot) bool { return !bytes.Equal(s.GetOrigin(), run.b.ID[:]) })...)
	return err
}

// isComplete reports whether the restore into a volume is known to have ended. Another command may
// have completed it while this one waited for the volume.
func (run *Restore) isComplete(ctx context.Context, was *metapb.FileInfo) bool {
	f, err := run.to.Find(ctx, run.subject(), run.path)
	return err == nil && f != nil && f.GetId() == was.GetId() && f.GetIncoming() == nil
}

func (run *Restore) explainIncomplete(err error) error {
	advice := "run the same command again to resume"
	if errors.Is(err, repo.ErrDamaged) || errors.Is(err, repo.ErrNoBackup) {
		advice = "delete it and restore another backup, or repeat the command with --salvage to restore what is readable"
	}
	return fmt.Errorf("cannot restore %s: %w\nvolume %s is incomplete and cannot be opened; %s", Name(run.b), err, run.path[1:], advice)
}

// create creates the empty volume, which only this restore can open.
func (run *Restore) create(ctx context.Context) (*metapb.FileInfo, error) {
	original := run.path[1:] == run.b.Volume
	if original {
		if err := createDirectories(ctx, run.to, run.m.DirectoriesAbove(run.path), run.overrides); err != nil {
			return nil, err
		}
	} else if err := run.to.CheckNewName(run.path); err != nil && path.Base(run.path) != path.Base(run.b.Volume) { // a mount allows more names
		return nil, err
	}
	attributes, err := run.ownAttributes(ctx)
	if err != nil {
		return nil, err
	}
	size := uint64(ExactLength(run.b))
	request := &metapb.CreateRequest{Path: run.path, Size: size, Attributes: attributes,
		Incoming: &metapb.Incoming{Snapshot: run.b.ID[:], Size: size}, Labels: run.labels(original), File: run.m.IsFile}
	if original {
		request.Uuid, _ = fsm.ParseSnapshotID(run.m.UUID)
		request.Serial = run.serial
	}
	f, code, err := run.to.Create(ctx, request)
	if request.Uuid != nil && (code == codes.AlreadyExists || code == codes.InvalidArgument) {
		request.Uuid, request.Serial = nil, nil // it is in use, or this cluster has assigned it and never reuses it
		if f, _, err = run.to.Create(ctx, request); err == nil && !run.m.IsFile {
			run.to.Infof("%s gets a new UUID and serial number, because this cluster has already used those of the original", run.path[1:])
		}
	}
	return f, err
}

// csiLabels is the prefix of the labels that tie a volume to a Kubernetes claim.
const csiLabels = "csi.pstorage.io/"

// labels returns the recorded labels and, if it fits, views.RestoredLabel. A copy
// under another name does not belong to the claim of the original.
func (run *Restore) labels(original bool) views.Labels {
	labels := views.Labels{}
	for key, value := range run.m.Labels {
		if original || !strings.HasPrefix(key, csiLabels) && key != metapb.ScheduleLabel {
			labels[key] = value
		}
	}
	if labels[views.RestoredLabel] = run.b.ID.String(); fsm.CheckLabels(labels) != nil {
		delete(labels, views.RestoredLabel)
	}
	if run.schedule != "" {
		if labels[metapb.ScheduleLabel] = run.schedule; fsm.CheckLabels(labels) != nil {
			delete(labels, metapb.ScheduleLabel)
		}
	}
	return labels
}

// overridden returns the recorded attributes with the values that the user has chosen for them.
func overridden(recorded, overrides attr.Values) attr.Values {
	values := attr.Values{}
	for name, value := range recorded {
		values[name] = cmp.Or(overrides[name], value)
	}
	return values
}

// createDirectories creates those of the directories that are missing.
func createDirectories(ctx context.Context, to Destination, records []DirectoryRecord, overrides attr.Values) error {
	for _, d := range records {
		values := overridden(d.Attributes, overrides)
		if _, err := to.Attributes(ctx, values); err != nil {
			return err
		}
		f, err := to.Find(ctx, "restore "+d.Path[1:], d.Path)
		if err != nil {
			return err
		}
		if f != nil && (len(values) == 0 || len(attr.ValuesOf(f.GetOwn())) > 0) { // otherwise an earlier run may have ended in between
			continue
		}
		ours, err := claimDirectory(ctx, to, d)
		if ours {
			err = to.Annotate(ctx, d.Path, values, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ownAttributes returns the attributes to set on the volume: those of the original, those that the
// original inherited if the destination would pass on other values, and the overrides.
func (run *Restore) ownAttributes(ctx context.Context) (*metapb.Attributes, error) {
	parent, err := run.to.ParentOf(ctx, run.path)
	if err != nil {
		return nil, err
	}
	own, effective := attr.Values{}, attr.ValuesOf(parent.GetEffective())
	for _, a := range attr.Table {
		value := cmp.Or(run.overrides[a.Name], run.m.Attributes[a.Name])
		if value == "" && run.m.Effective[a.Name] != effective[a.Name] {
			value = run.m.Effective[a.Name]
		}
		if value != "" {
			own[a.Name], effective[a.Name] = value, value
		}
	}
	if err := run.to.CheckWritable(ctx, run.path, effective); err != nil {
		return nil, err
	}
	return run.to.Attributes(ctx, own)
}
