package admin

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/backup/rbd"
	"pstorage/backup/stream"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// importOpenTimeout limits the opening of a volume. An import that was killed keeps the volume's
// lease for some seconds.
const importOpenTimeout = 30 * time.Second

// toCompare is the description of the snapshot that an import takes to find out whether the volume
// has changed.
const toCompare = "taken by import, to compare"

// ImportOptions are the options of Import.
type ImportOptions struct {
	TransferOptions
	Name       string      // of the snapshot; empty: that of the exported one, if it is free
	Attributes attr.Values // of a new volume
}

// Imported is the result of Import.
type Imported struct {
	Source   string         // name of the exported snapshot
	Snapshot views.Snapshot // the equal snapshot of the volume
	Existed  bool           // it was imported before, and nothing was done
}

// Import creates a volume from an export, or applies an incremental export to one. Until it has
// ended, no client can open the volume. If it is interrupted, the same call resumes it. It
// also accepts the streams of Ceph's rbd export-diff, which the same call repeats from the start.
func (c *Client) Import(ctx context.Context, volume string, in io.Reader, o ImportOptions) (_ *Imported, err error) {
	if in == nil {
		return nil, errMissing("reader")
	}
	i := &importRun{transfer: &transfer{Client: c, options: o.TransferOptions}, name: o.Name}
	if i.path, err = volumePath(volume); err != nil {
		return nil, err
	}
	if i.attributes, err = c.protoAttributes(ctx, o.Attributes); err != nil {
		return nil, err
	}
	if f, isFile := in.(fs.File); isFile {
		i.expected = storedBytes(f.Stat())
	}
	buffered := bufio.NewReader(in)
	if rbd.Detect(buffered) {
		return i.importRBD(ctx, buffered)
	}
	r, err := stream.NewReader(buffered)
	if errors.Is(err, stream.ErrFormat) {
		err = fmt.Errorf("%w (use convert for disk images)", err)
	}
	if err != nil {
		return nil, explainExport(i.path[1:], err)
	}
	i.header = r.Header()
	if i.blocks, err = c.BlockClient(); err != nil {
		return nil, err
	}
	taken, err := i.prepare(ctx)
	if err != nil {
		return nil, errors.Join(err, i.blocks.Close())
	}
	if taken != nil {
		if err := i.checkRepeated(ctx, taken); err != nil {
			return nil, errors.Join(err, i.blocks.Close())
		}
		return &Imported{i.header.Name, views.NewSnapshot(taken), true}, i.blocks.Close()
	}
	if err = backup.Import(ctx, backup.Sink{Device: i.device(ctx), Upto: int64(i.upto), Note: i.note}, r); err == nil {
		taken, err = i.finish()
	}
	if err = errors.Join(err, i.blocks.Close()); err != nil {
		return nil, fmt.Errorf("%w\nthe import into %s is incomplete; run the same command again to resume at byte %d",
			explainExport("import", err), i.path[1:], i.upto)
	}
	return &Imported{i.header.Name, views.NewSnapshot(taken), false}, nil
}

// importRun is one run of an import. From before its first write until there is a snapshot of the
// imported data, the metadata servers let no other client open the volume. One entry of their log
// takes that snapshot and opens the volume again (package fsm).
type importRun struct {
	*transfer
	path, name  string
	description string // of the final snapshot; empty: the default
	attributes  *metapb.Attributes

	header   stream.Header
	blocks   *blockstore.Client
	volume   *blockstore.Volume
	upto     uint64
	created  bool // this run has made the volume
	image    bool // it is an image, not an export: its snapshot does not stay
	restores bool // it is a backup, not an export
}

// subject is the subject of errors.
func (i *importRun) subject() string {
	switch {
	case i.image:
		return "convert to " + i.path[1:]
	case i.restores:
		return "restore " + i.path[1:]
	}
	return "import " + i.path[1:]
}

// device returns the open volume for the imported data, and warns if that may not fit.
func (i *importRun) device(ctx context.Context) block.Device {
	spaceCheck{i.Client}.warnOfData(ctx, "the import into "+i.path[1:], i.path, min(i.expected, i.header.Size-int64(i.upto)))
	return i.watch(spaceCheck{i.Client}.background(ctx, i.subject(), i.volume, i.spaceTimeout))
}

func (i *importRun) incoming(upto uint64) *metapb.Incoming {
	h := &i.header
	in := &metapb.Incoming{Snapshot: new(h.ContentsID())[:], Size: uint64(h.Size), Upto: upto}
	if !h.Full() {
		in.Base = new(h.BaseContentsID())[:]
	}
	if h.ContentsID() != h.Snapshot {
		in.SnapshotUuid = h.Snapshot[:]
	}
	if h.BaseContentsID() != h.Base {
		in.BaseUuid = h.Base[:]
	}
	return in
}

// prepare opens the volume for the import: a new one, one on which the same import was interrupted,
// or one with the base of the increment. there is the snapshot of the same data, if it was imported
// before.
func (i *importRun) prepare(ctx context.Context) (there *metapb.Snapshot, err error) {
	f, err := i.lookup(ctx, i.path)
	var gone bool
	if err == nil {
		if gone, err = i.removeAbandoned(ctx, f); err != nil {
			return nil, err
		}
	}
	switch {
	case gone || status.Code(err) == codes.NotFound:
		if !i.header.Full() {
			return nil, Errorf(NotFound, "%s: the export is incremental; import its base first", i.subject())
		}
		request := &metapb.CreateRequest{Path: i.path, Size: uint64(i.header.Size), Attributes: i.attributes, Incoming: i.incoming(0)}
		f, err = callMeta(ctx, i.Client, metapb.MetaClient.Create, request)
		if i.created = err == nil; !i.created {
			return nil, i.explainCreate(i.path, err)
		}
	case err == nil && f.GetDirectory():
		return nil, Errorf(Refused, "%s: the destination is a directory", i.subject())
	case err == nil && f.GetIncoming() == nil:
		return i.begin(ctx)
	}
	if err != nil {
		return nil, i.Explain(i.subject(), err)
	}
	return nil, i.resume(ctx, f)
}

// checkRepeated fails unless the volume descends from an earlier import of the same snapshot.
// Otherwise success would suggest that the volume has been given the exported data.
func (i *importRun) checkRepeated(ctx context.Context, there *metapb.Snapshot) error {
	reply, err := callMeta(ctx, i.Client, metapb.MetaClient.ListSnapshots, &metapb.ListSnapshotsRequest{Path: i.path})
	if err != nil {
		return i.explainSnapshot(i.subject(), err)
	}
	all, name := reply.GetSnapshots(), views.NewSnapshot(there).At()
	s := currentOf(all)
	for s != nil && !bytes.Equal(s.Id, there.Id) {
		s = parentOf(all, s)
	}
	if s == nil || views.NewSnapshot(there).Origin == "" {
		return Errorf(Exists, "%s: the volume already has the exported snapshot; to restore its data, roll back to %s", i.subject(), name)
	}
	i.notify(Info, "%s was not changed; to discard any later changes, roll back to %s", i.path[1:], name)
	return nil
}

// resume opens a volume on which the same import was interrupted.
func (i *importRun) resume(ctx context.Context, f *metapb.FileInfo) (err error) {
	was := f.GetIncoming()
	if now := i.incoming(0); !bytes.Equal(was.GetSnapshot(), now.Snapshot) || !bytes.Equal(was.GetBase(), now.Base) || was.GetSize() != now.Size {
		return Errorf(Refused, "%s: an import of snapshot %s is incomplete; resume that import or delete the volume", i.subject(),
			views.NewImport(was).Snapshot)
	}
	if err := i.open(ctx, i.incoming(0).Snapshot); err != nil {
		return err
	}
	f, err = i.lookup(ctx, i.path) // the client that had it open until now may have imported more
	i.upto = f.GetIncoming().GetUpto()
	return i.Explain(i.subject(), err)
}

func (i *importRun) open(ctx context.Context, incoming []byte) (err error) {
	ctx, cancel := context.WithTimeout(ctx, importOpenTimeout)
	defer cancel()
	exact := i.restores && i.header.Size%block.SectorSize != 0 // otherwise the file would grow to whole sectors
	i.volume, err = i.blocks.Open(ctx, i.path, blockstore.OpenOptions{Incoming: incoming, SetsLength: exact})
	return i.Explain(i.subject(), err)
}

// begin checks that an existing volume has the state on which the increment is based. Then it
// closes the volume to all other clients.
func (i *importRun) begin(ctx context.Context) (there *metapb.Snapshot, err error) {
	reply, err := callMeta(ctx, i.Client, metapb.MetaClient.ListSnapshots, &metapb.ListSnapshotsRequest{Path: i.path})
	if err != nil {
		return nil, i.explainSnapshot(i.subject(), err)
	}
	for _, s := range reply.GetSnapshots() {
		if contentsID(s) == i.header.ContentsID() {
			return s, nil
		}
	}
	base, left := beganWith(reply.GetSnapshots(), i.header.BaseContentsID())
	switch {
	case i.header.Full():
		return nil, Errorf(Exists, "%s: the volume already exists; choose another name", i.subject())
	case base == nil || contentsID(base) != i.header.BaseContentsID():
		return nil, i.refuseBase(base)
	}
	if err := i.open(ctx, nil); err != nil {
		return nil, err
	}
	file, _, _ := i.volume.Lease()
	if base.GetFile() == file { // otherwise it must be as empty as after a switch, which the metadata servers check
		if err := i.unchanged(ctx, base); err != nil {
			return nil, err
		}
	}
	for _, s := range left { // no import compares any more, since the volume is open here
		if err := i.dropSnapshot(s.GetId()); err != nil {
			return nil, err
		}
	}
	if err := i.note(0); err != nil {
		return nil, i.Explain(i.subject(), err)
	}
	if err := i.volume.Close(); err != nil { // its size has changed
		return nil, err
	}
	return nil, i.open(ctx, i.incoming(0).Snapshot)
}

// refuseBase explains that the volume's state started from another snapshot than the export's.
func (i *importRun) refuseBase(have *metapb.Snapshot) error {
	const refusal = "%s: the volume is not based on snapshot %s, the base of this incremental export"
	if id, _ := exportedIDs(have); id == i.header.Base {
		return Errorf(Refused, refusal+", but on another snapshot with the UUID %s; start over with a full export",
			i.subject(), uuid.UUID(i.header.BaseContentsID()), uuid.UUID(id))
	}
	return Errorf(Refused, refusal, i.subject(), uuid.UUID(i.header.Base))
}

// beganWith is currentOf, but it ignores system snapshots other than the wanted one, and those of
// imports that were killed while they compared. left has those that the import must delete. A
// mirror's stay, so that it sends only the increment.
func beganWith(all []*metapb.Snapshot, wanted stream.ID) (base *metapb.Snapshot, left []*metapb.Snapshot) {
	isLeft := func(s *metapb.Snapshot) bool {
		return s.GetDescription() == toCompare && s.GetName() == "" || metapb.IsBackupSnapshot(s)
	}
	for base = currentOf(all); (isLeft(base) || metapb.IsSystemSnapshot(base)) && contentsID(base) != wanted; {
		if isLeft(base) {
			left = append(left, base)
		}
		base = parentOf(all, base)
	}
	return base, left
}

// parentOf returns the snapshot from which another one descends, or nil.
func parentOf(all []*metapb.Snapshot, child *metapb.Snapshot) *metapb.Snapshot {
	if i := slices.IndexFunc(all, func(s *metapb.Snapshot) bool { return bytes.Equal(s.Id, child.Parent) }); i >= 0 {
		return all[i]
	}
	return nil
}

// currentOf returns the snapshot from which the volume's current state started.
func currentOf(all []*metapb.Snapshot) *metapb.Snapshot {
	for _, s := range all {
		if s.GetCurrent() {
			return s
		}
	}
	return nil
}

// unchanged reports an error if the volume has changed since its newest snapshot. It takes a
// snapshot of its own to compare with. No other client writes meanwhile, since the volume is open
// here.
func (i *importRun) unchanged(ctx context.Context, base *metapb.Snapshot) (err error) {
	request := &metapb.SnapshotRequest{Description: toCompare}
	now, err := i.take(request)
	if err != nil {
		i.dropUntaken(request, err)
		return err
	}
	defer func() { err = errors.Join(err, i.dropSnapshot(now.GetId())) }()
	newer, err := i.blocks.OpenSnapshot(ctx, i.path, views.UUIDText(now.GetId()))
	if err != nil {
		return err
	}
	defer newer.Close()
	older, err := i.blocks.OpenSnapshot(ctx, i.path, views.UUIDText(base.GetId()))
	if err != nil {
		return err
	}
	defer older.Close()
	switch at, err := backup.FirstChange(ctx, changedSince(newer, older), newer.Size()); {
	case err != nil:
		return err
	case at >= 0:
		return Errorf(Refused, "%s: the volume was modified (at byte %d) after snapshot %s; roll back to that snapshot first",
			i.subject(), at, cmp.Or(base.GetName(), views.UUIDText(base.GetId())))
	}
	return nil
}

// take takes a snapshot of the volume, which is open here.
func (i *importRun) take(request *metapb.SnapshotRequest) (*metapb.Snapshot, error) {
	id := uuid.New()
	request.Paths, request.Ids = []string{i.path}, [][]byte{id[:]}
	if i.image || request.Description == toCompare {
		if err := i.track(TempResource{Snapshot: id[:]}); err != nil {
			return nil, err
		}
	}
	reply, err := callUntilReady(context.Background(), i.Client, metapb.MetaClient.Snapshot, request) // even if the import was cancelled
	if err != nil {
		return nil, i.explainSnapshot("create a snapshot of "+i.path[1:], err)
	}
	return reply.GetSnapshots()[0], nil
}

// note saves how far the import has come.
func (i *importRun) note(upto int64) error {
	ctx := context.Background() // even if the import was cancelled
	file, epoch, id := i.volume.Lease()
	_, err := callMeta(ctx, i.Client, metapb.MetaClient.SetIncoming, &metapb.SetIncomingRequest{Client: &metapb.Client{Id: id[:], Incarnation: 1},
		File: file, Epoch: epoch, Incoming: i.incoming(uint64(upto))})
	if err == nil {
		i.upto = uint64(upto)
	}
	return err
}

// finish ends the import with a snapshot of the imported data. It gets the name of the exported
// snapshot, if that is free.
func (i *importRun) finish() (*metapb.Snapshot, error) {
	in := i.incoming(0)
	request := &metapb.SnapshotRequest{Name: i.name, Description: cmp.Or(i.description, "imported"), Origin: in.Snapshot, OriginUuid: in.SnapshotUuid}
	if _, name, named := strings.Cut(i.header.Name, "@"); named && i.name == "" && fsm.CheckSnapshotName(name) == nil {
		request.Name = name
	}
	taken, err := i.take(request)
	if isConflict(err) && i.name == "" && request.Name != "" {
		request.Name = ""
		taken, err = i.take(request)
	}
	return taken, err
}
