package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/attr"
	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/backup/repo"
	"pstorage/backup/stream"
	"pstorage/internal/english"
	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// serverPollInterval is how often a restore checks whether enough chunk servers are up.
const serverPollInterval = 200 * time.Millisecond

// RestoreOptions are the options of RestoreBackup.
type RestoreOptions struct {
	To string // name of the new volume; empty: that of the original
	// Cluster is the name or ID of the cluster whose latest backup is meant. It is needed if several
	// clusters have backed up a volume of that name.
	Cluster    string
	Attributes attr.Values          // replace the recorded ones
	Progress   func(BackupProgress) // must not block; may be nil
}

// RestoreBackup creates a volume from a backup, named VOLUME, VOLUME@latest or VOLUME@ID. The
// volume gets the attributes, labels and snapshot schedule of the original, but no target or
// export. Under the original name it also gets the UUID and the missing directories.
//
// No client can open the volume until it is complete. If the restore is interrupted, the same call
// resumes it.
func (c *Client) RestoreBackup(ctx context.Context, r *Repository, name string, o RestoreOptions) (views.Restored, error) {
	if r == nil {
		return views.Restored{}, errMissing("repository")
	}
	b, err := r.catalog().FindReadable(ctx, name, o.Cluster)
	if err != nil {
		return views.Restored{}, backupError(err)
	}
	run, err := c.newRestore(ctx, r, b, cmp.Or(o.To, b.Volume), o.Attributes)
	if err != nil {
		return views.Restored{}, err
	}
	run.progress = BackupProgress{Volume: run.path[1:], Count: 1, Size: b.Size}.reporter(o.Progress)
	switch existed, err := run.restore(ctx); {
	case err != nil:
		return views.Restored{}, err
	case existed: // it may have been modified since
		return views.Restored{}, Errorf(Exists, "%s already exists, and was restored from this backup earlier; choose another name with --to", run.path[1:])
	}
	if run.m.Target != nil || len(run.m.Exports) > 0 {
		c.notify(Warning, "%s does not have the iSCSI target or NBD exports of the original, so their access restrictions do not apply", run.path[1:])
	}
	return views.Restored{Backup: backupops.View(b), Volume: run.path[1:]}, nil
}

// restoreRun is the restore of one volume. It is an import whose snapshot is the ID of the backup.
type restoreRun struct {
	*importRun
	r         *Repository
	b         *repo.Backup
	m         backupops.Metadata
	overrides attr.Values
	guarded   bool   // NBD clients must not reach the volume until its access is restored
	serial    []byte // of the original LUN; nil: the volume gets a new one
	progress  func(position int64)
}

func (c *Client) newRestore(ctx context.Context, r *Repository, b *repo.Backup, to string, overrides attr.Values) (*restoreRun, error) {
	m, err := backupops.MetadataOf(b)
	if err != nil {
		return nil, backupError(err)
	}
	i := &importRun{transfer: &transfer{Client: c}, restores: true, header: stream.Header{Snapshot: stream.ID(b.ID), Size: backupops.ExactLength(b)}}
	if i.path, err = volumePath(to); err != nil {
		return nil, err
	}
	if views.Printable(to) != to {
		return nil, Errorf(Invalid, "invalid volume name %q; choose another name with --to", to)
	}
	if _, err := c.protoAttributes(ctx, overrides); err != nil {
		return nil, err
	}
	return &restoreRun{importRun: i, r: r, b: b, m: m, overrides: overrides}, c.requireProvisioning(ctx, "backups")
}

// restore creates the volume or resumes its restore. existed reports that it was already complete.
func (run *restoreRun) restore(ctx context.Context) (existed bool, err error) {
	f, err := run.lookup(ctx, run.path)
	from := f.GetLabels()[views.RestoredLabel]
	switch {
	case status.Code(err) == codes.NotFound:
		if f, err = run.create(ctx); err != nil {
			return false, err
		}
	case err != nil:
		return false, run.Explain(run.subject(), err)
	case bytes.Equal(f.GetIncoming().GetSnapshot(), run.b.ID[:]):
		run.notify(Info, "resuming the restore of %s", run.path[1:])
	case f.GetIncoming() != nil && from != "":
		return false, Errorf(Exists, "the restore of backup %s to %s is incomplete; restore that backup to resume, or delete the volume",
			views.ShortID(from), run.path[1:])
	case from == run.b.ID.String():
		return true, run.dropFinalSnapshot(ctx)
	default:
		return false, Errorf(Exists, "%s already exists, and a restore never overwrites a volume; choose another name with --to", run.path[1:])
	}
	if run.blocks, err = run.BlockClient(); err != nil {
		return false, err
	}
	if err = errors.Join(run.fill(ctx, f), run.blocks.Close()); err != nil && !run.isComplete(ctx, f) {
		return false, run.explainIncomplete(backupError(err))
	}
	return false, run.dropFinalSnapshot(ctx)
}

// isComplete reports whether the restore into a volume is known to have ended. Another command may
// have completed it while this one waited for the volume.
func (run *restoreRun) isComplete(ctx context.Context, was *metapb.FileInfo) bool {
	f, err := run.lookup(ctx, run.path)
	return err == nil && f.GetId() == was.GetId() && f.GetIncoming() == nil
}

func (run *restoreRun) explainIncomplete(err error) error {
	advice := "run the same command again to resume"
	if errors.Is(err, repo.ErrDamaged) || errors.Is(err, repo.ErrNoBackup) {
		advice = "delete it and restore another backup"
	}
	return fmt.Errorf("cannot restore %s: %w\nvolume %s is incomplete and cannot be opened; %s", backupops.Name(run.b), err, run.path[1:], advice)
}

// fill writes the data and completes the volume. Completion is the last step, so a repeated restore
// has nothing to add to a complete volume.
func (run *restoreRun) fill(ctx context.Context, f *metapb.FileInfo) error {
	if err := run.resume(ctx, f); err != nil {
		return err
	}
	sink := backup.Sink{Device: run.volume, Upto: int64(run.upto), Progress: run.progress,
		Note: func(upto int64) error { return run.note(min(upto, run.header.Size)) }}
	err := backup.Fill(ctx, sink, func(from int64, yield func(int64, []byte) error) error {
		return run.r.repo.Read(ctx, run.b, from-from%repo.BlockSize, func(offset int64, data []byte) error {
			if length := run.header.Size - offset; length < int64(len(data)) { // a file must have zeros beyond its end
				data = slices.Concat(data[:length], make([]byte, int64(len(data))-length))
			}
			return yield(offset, data)
		})
	})
	if err == nil && run.m.SnapshotSchedule != nil {
		_, err = run.ScheduleSnapshots(ctx, run.path, run.m.SnapshotSchedule)
	}
	if err == nil && run.guarded {
		err = run.setGuard(ctx, run.b)
	}
	if err != nil {
		return err
	}
	_, err = run.finish()
	return err
}

// dropFinalSnapshot deletes the snapshot that has ended the import.
func (run *restoreRun) dropFinalSnapshot(ctx context.Context) error {
	all, err := run.snapshotsOf(context.WithoutCancel(ctx), run.path)
	run.dropBackupSnapshots(slices.DeleteFunc(all, func(s *metapb.Snapshot) bool { return !bytes.Equal(s.GetOrigin(), run.b.ID[:]) })...)
	return err
}

// create creates the empty volume, which only this restore can open.
func (run *restoreRun) create(ctx context.Context) (*metapb.FileInfo, error) {
	original := run.path[1:] == run.b.Volume
	if original {
		if err := run.createDirectories(ctx); err != nil {
			return nil, err
		}
	} else if _, err := newPath(run.path); err != nil {
		return nil, err
	}
	attributes, err := run.ownAttributes(ctx)
	if err != nil {
		return nil, err
	}
	request := &metapb.CreateRequest{Path: run.path, Size: uint64(run.header.Size), Attributes: attributes,
		Incoming: run.incoming(0), Labels: run.labels(original)}
	if original {
		request.Uuid, _ = fsm.ParseSnapshotID(run.m.UUID)
		request.Serial = run.serial
	}
	f, err := callMeta(ctx, run.Client, metapb.MetaClient.Create, request)
	if code := status.Code(err); request.Uuid != nil && (code == codes.AlreadyExists || code == codes.InvalidArgument) {
		request.Uuid, request.Serial = nil, nil // it is in use, or this cluster has assigned it and never reuses it
		if f, err = callMeta(ctx, run.Client, metapb.MetaClient.Create, request); err == nil {
			run.notify(Info, "%s gets a new UUID and serial number, because this cluster has already used those of the original", run.path[1:])
		}
	}
	return f, run.explainCreate(run.path, err)
}

// csiLabels is the prefix of the labels that tie a volume to a Kubernetes claim.
const csiLabels = "csi.pstorage.io/"

// labels returns the recorded labels and, if there is room for it, views.RestoredLabel. A copy
// under another name does not belong to the claim of the original.
func (run *restoreRun) labels(original bool) views.Labels {
	labels := views.Labels{}
	for key, value := range run.m.Labels {
		if original || !strings.HasPrefix(key, csiLabels) {
			labels[key] = value
		}
	}
	if labels[views.RestoredLabel] = run.b.ID.String(); fsm.CheckLabels(labels) != nil {
		delete(labels, views.RestoredLabel)
	}
	return labels
}

// createDirectories creates the missing directories above the volume.
func (run *restoreRun) createDirectories(ctx context.Context) error {
	for _, d := range run.m.DirectoriesAbove(run.path) {
		values := attr.Values{}
		for name, recorded := range d.Attributes {
			values[name] = cmp.Or(run.overrides[name], recorded)
		}
		attributes, err := run.protoAttributes(ctx, values)
		if err != nil {
			return err
		}
		_, err = callMeta(ctx, run.Client, metapb.MetaClient.Create, &metapb.CreateRequest{Path: d.Path, Directory: true, Attributes: attributes})
		if err != nil && status.Code(err) != codes.AlreadyExists {
			return run.explainCreate(d.Path, err)
		}
	}
	return nil
}

// ownAttributes returns the attributes to set on the volume: those of the original, those that the
// original inherited if the destination would pass on other values, and the overrides.
func (run *restoreRun) ownAttributes(ctx context.Context) (*metapb.Attributes, error) {
	parent, err := run.lookup(ctx, path.Dir(run.path))
	if err != nil {
		return nil, run.explainCreate(run.path, err)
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
	if err := run.checkWritable(ctx, effective); err != nil {
		return nil, err
	}
	return run.protoAttributes(ctx, own)
}

// checkWritable refuses attributes with which the writes of the restore would block. It waits
// briefly for chunk servers that are still connecting to a new cluster or a new leader.
func (run *restoreRun) checkWritable(ctx context.Context, values attr.Values) error {
	attributes, err := run.protoAttributes(ctx, values)
	if err != nil {
		return err
	}
	for began := time.Now(); ; {
		reply, err := callMeta(ctx, run.Client, metapb.MetaClient.Status, &metapb.StatusRequest{})
		if err != nil {
			return run.Explain(run.subject(), err)
		}
		places, domain := availablePlaces(reply, attributes.GetFailureDomain())
		if places >= int(attributes.GetReplicasMin()) {
			return nil
		}
		connecting := places == 0 || slices.ContainsFunc(reply.GetServers(), func(s *metapb.Server) bool { return s.GetState() != metapb.Server_ACTIVE })
		if !connecting || time.Since(began) >= run.config.Timeout {
			return Errorf(Refused, "cannot restore %s: it requires %s, each on a different %s, but chunk servers are up on only %d; add chunk "+
				"servers, or use --replicas or --failure-domain", run.path[1:], english.Count(attributes.GetReplicasMin(), "replica"), domain, places)
		}
		if err := retry.Sleep(ctx, serverPollInterval); err != nil {
			return err
		}
	}
}
