package admin

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/backup/rbd"
	"pstorage/backup/stream"
	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
)

// rbdPrefix begins the origin of a snapshot that was imported from Ceph. A hash of its name there
// follows, by which the next diff finds its base. The rest is random, because exports and backups
// take snapshots of the same origin to be equal, and many images have snapshots of the same name.
const rbdPrefix = "rbd"

// rbdOrigin returns the part of an origin that is not random.
func rbdOrigin(snapshot string) []byte {
	sum := sha256.Sum256([]byte(snapshot))
	return append([]byte(rbdPrefix), sum[:5]...)
}

// isRBDSnapshot reports whether a snapshot stands for the one of that name in Ceph. As with "rbd
// import-diff", the user may have copied the image by other means and named a snapshot after it.
func isRBDSnapshot(s *metapb.Snapshot, name string) bool {
	if bytes.HasPrefix(s.GetOrigin(), []byte(rbdPrefix)) {
		return bytes.HasPrefix(s.GetOrigin(), rbdOrigin(name))
	}
	return name != "" && s.GetName() == name
}

// rbdDescription is the description of the snapshot that a diff with a checksum has produced.
func rbdDescription(sum uint64) string { return fmt.Sprintf("imported from RBD diff %016x", sum) }

// importRBD imports a stream from Ceph.
func (i *importRun) importRBD(ctx context.Context, in *bufio.Reader) (*Imported, error) {
	r, err := rbd.NewReader(in)
	switch {
	case err != nil:
		return nil, explainRBD(i.subject(), err)
	case r.IsImage():
		return i.importRBDImage(ctx, r)
	}
	return (&diffImport{importRun: *i, r: r}).run(ctx)
}

// importRBDImage imports an image with its snapshots. The volume can be opened between two diffs,
// so it has another name until the last one is complete.
func (i *importRun) importRBDImage(ctx context.Context, r *rbd.Reader) (last *Imported, err error) {
	if _, err := i.lookup(ctx, i.path); err == nil {
		return nil, Errorf(Exists, "%s: the volume already exists; choose another name", i.subject())
	} else if status.Code(err) != codes.NotFound {
		return nil, i.Explain(i.subject(), err)
	}
	for r.More() {
		d := &diffImport{importRun: *i, r: r}
		d.path += partialSuffix
		if last, err = d.run(ctx); err != nil {
			return nil, err
		}
	}
	if err := i.RenameVolume(ctx, i.path[1:]+partialSuffix, i.path[1:]); err != nil {
		return nil, err
	}
	last.Existed, last.Snapshot.Volume = false, i.path[1:]
	return last, nil
}

func explainRBD(subject string, err error) error {
	if errors.Is(err, rbd.ErrFormat) || errors.Is(err, rbd.ErrTruncated) {
		return Errorf(Damaged, "%s: %w", subject, err)
	}
	return err
}

// diffImport is the import of one RBD diff. A diff does not identify its contents, so an
// interrupted import cannot be resumed: the next one undoes it and starts over.
type diffImport struct {
	importRun
	r    *rbd.Reader
	diff rbd.Header
}

func (d *diffImport) source() string {
	if d.diff.To == "" {
		return "the RBD image"
	}
	return fmt.Sprintf("RBD snapshot %q", d.diff.To)
}

func (d *diffImport) run(ctx context.Context) (_ *Imported, err error) {
	if d.diff, err = d.r.Next(); err != nil {
		return nil, explainRBD(d.subject(), err)
	}
	if d.r.More() {
		d.name = "" // the option names the last snapshot
	}
	d.header = stream.Header{Snapshot: stream.ID(uuid.New()), Size: wholeSectors(d.diff.Size), Name: "@" + d.diff.To}
	copy(d.header.Snapshot[:], rbdOrigin(d.diff.To))
	f, err := d.lookup(ctx, d.path)
	switch missing := status.Code(err) == codes.NotFound; {
	case missing && d.diff.From != "":
		return nil, Errorf(NotFound, "%s: the volume does not exist, and the diff starts at snapshot %q; import a diff without --from-snap first",
			d.subject(), d.diff.From)
	case missing:
		return d.apply(ctx, nil, nil)
	case err != nil:
		return nil, d.Explain(d.subject(), err)
	case f.GetDirectory():
		return nil, Errorf(Refused, "%s: the destination is a directory", d.subject())
	}
	return d.runOnExisting(ctx, f)
}

func (d *diffImport) runOnExisting(ctx context.Context, f *metapb.FileInfo) (*Imported, error) {
	if was := f.GetIncoming(); was != nil && !bytes.HasPrefix(was.GetSnapshot(), []byte(rbdPrefix)) {
		if removed, err := d.removeAbandoned(ctx, f); err != nil {
			return nil, err
		} else if !removed {
			return nil, Errorf(Refused, "%s: another import is incomplete; resume that import or delete the volume", d.subject())
		}
		return d.runOnEmpty(ctx, nil)
	} else if was != nil && len(was.GetBase()) == 0 {
		return d.runOnEmpty(ctx, f)
	}
	reply, err := callMeta(ctx, d.Client, metapb.MetaClient.ListSnapshots, &metapb.ListSnapshotsRequest{Path: d.path})
	if err != nil {
		return nil, d.explainSnapshot(d.subject(), err)
	}
	newest, _ := beganWith(reply.GetSnapshots(), stream.ID{})
	if d.diff.From != "" && isRBDSnapshot(newest, d.diff.From) {
		return d.apply(ctx, f, newest)
	}
	if there, err := d.findImported(ctx, reply.GetSnapshots()); there != nil || err != nil {
		return there, err
	}
	return nil, d.mismatch(newest)
}

// runOnEmpty is for a volume without a complete import. f is nil if it has been removed.
func (d *diffImport) runOnEmpty(ctx context.Context, f *metapb.FileInfo) (*Imported, error) {
	if d.diff.From != "" {
		return nil, Errorf(Refused, "%s: the first import of the volume did not complete; repeat it before this diff", d.subject())
	}
	return d.apply(ctx, f, nil)
}

// findImported returns the result of an earlier import of the same diff, or nil. Names alone cannot
// tell, so it reads the diff if there is a candidate.
func (d *diffImport) findImported(ctx context.Context, all []*metapb.Snapshot) (*Imported, error) {
	all = slices.DeleteFunc(slices.Clone(all), func(s *metapb.Snapshot) bool { return !bytes.HasPrefix(s.GetOrigin(), rbdOrigin(d.diff.To)) })
	if len(all) == 0 {
		return nil, nil
	}
	sum, err := d.r.Apply(ctx, rbd.Discard{})
	if err != nil {
		return nil, explainRBD(d.subject(), err)
	}
	for _, s := range all {
		if s.GetDescription() == rbdDescription(sum) {
			return &Imported{d.source(), views.NewSnapshot(s), true}, nil
		}
	}
	return nil, nil
}

// mismatch explains why the diff does not apply to a volume with this newest snapshot.
func (d *diffImport) mismatch(newest *metapb.Snapshot) error {
	switch {
	case d.diff.From == "":
		return Errorf(Exists, "%s: the volume already exists; choose another name, or export the diff with --from-snap", d.subject())
	case newest == nil:
		return Errorf(Refused, "%s: the diff starts at snapshot %q, but the volume has no snapshots", d.subject(), d.diff.From)
	}
	return Errorf(Refused, "%s: the diff starts at snapshot %q, but the volume is at snapshot %q; import the diffs in order, or roll the volume back",
		d.subject(), d.diff.From, cmp.Or(newest.GetName(), views.UUIDText(newest.GetId())))
}

// apply imports the diff. f is nil for a new volume, and base is nil for a full diff.
func (d *diffImport) apply(ctx context.Context, f *metapb.FileInfo, base *metapb.Snapshot) (_ *Imported, err error) {
	if d.blocks, err = d.BlockClient(); err != nil {
		return nil, err
	}
	if err := d.start(ctx, f, base); err != nil {
		return nil, errors.Join(err, d.blocks.Close())
	}
	taken, err := d.write(ctx)
	if err = errors.Join(err, d.blocks.Close()); taken == nil {
		return nil, fmt.Errorf("%w\nthe import into %s is incomplete; run the same command again to repeat it", explainRBD("import", err), d.path[1:])
	}
	if d.header.Size > wholeSectors(d.diff.Size) {
		d.notify(Warning, "%s has only %s, but volumes cannot shrink; %s keeps its size of %s, and the rest reads as zeros",
			d.source(), size.Format(uint64(d.diff.Size)), d.path[1:], size.Format(uint64(d.header.Size)))
	}
	return &Imported{d.source(), views.NewSnapshot(taken), false}, err
}

// start opens the volume, with the contents of the base, and closes it to other clients.
func (d *diffImport) start(ctx context.Context, f *metapb.FileInfo, base *metapb.Snapshot) error {
	current := f.GetSize()
	if f.GetIncoming() != nil {
		if err := d.undo(ctx, f, base); err != nil {
			return err
		}
		current = base.GetSize()
	}
	if base != nil {
		d.header.Base, d.header.BaseSize = contentsID(base), int64(current)
		d.header.Size = max(d.header.Size, int64(current))
	}
	_, err := d.prepare(ctx)
	return err
}

// undo discards the data of an interrupted import. Opening the volume first waits for the lease of
// a killed import, and fails if the import is still running or has completed.
func (d *diffImport) undo(ctx context.Context, f *metapb.FileInfo, base *metapb.Snapshot) (err error) {
	if err := d.open(ctx, f.GetIncoming().GetSnapshot()); err != nil {
		return err
	}
	if err := d.volume.Close(); err != nil {
		return err
	}
	if base == nil {
		_, err = callMeta(ctx, d.Client, metapb.MetaClient.Remove, &metapb.RemoveRequest{Path: d.path, Identity: f.GetIdentity()})
		return d.Explain("remove the incomplete volume "+d.path[1:], err)
	}
	_, err = d.Rollback(ctx, &RollbackPlan{Snapshot: views.NewSnapshot(base), Volume: views.NewVolume(f)})
	return err
}

// write applies the changes, and ends the import with a snapshot.
func (d *diffImport) write(ctx context.Context) (*metapb.Snapshot, error) {
	patch := backup.NewPatch(d.device(ctx), d.header.BaseSize)
	sum, err := d.r.Apply(ctx, patch)
	if err == nil { // if the image has shrunk and grows again, later diffs expect zeros here
		err = patch.Zero(ctx, d.diff.Size, d.header.Size-d.diff.Size)
	}
	if err := cmp.Or(err, patch.Flush()); err != nil {
		return nil, err
	}
	d.description = rbdDescription(sum)
	return d.finish()
}

// wholeSectors rounds a size up to a multiple of the sector size.
func wholeSectors(n int64) int64 {
	return (n + block.SectorSize - 1) / block.SectorSize * block.SectorSize
}
