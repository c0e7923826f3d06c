package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/backup/stream"
	"pstorage/blockstore"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// importOpenTime limits the opening of a volume. An import that was killed keeps the volume's lease
// for some seconds.
const importOpenTime = 30 * time.Second

// toCompare is the description of the snapshot that an import takes to find out whether the volume
// has changed.
const toCompare = "taken by import, to compare"

// snapshotUUID returns a snapshot's id as text. The import opens it by that, since another snapshot
// may get its name meanwhile.
func snapshotUUID(s *metapb.Snapshot) string {
	id, _ := uuid.FromBytes(s.GetId())
	return id.String()
}

// snapshotText returns what follows the "@" in the name of a snapshot.
func snapshotText(s *metapb.Snapshot) string {
	if s.GetName() != "" {
		return s.GetName()
	}
	return snapshotUUID(s)
}

// importRun is one run of an import. From before its first write until there is a snapshot of the
// imported data, the metadata servers let no other client open the volume. One entry of their log
// takes that snapshot and opens the volume again (package fsm).
type importRun struct {
	*app
	cmd        *cobra.Command
	path, name string
	attributes *metapb.Attributes

	h       stream.Header
	meta    metapb.MetaClient
	client  *blockstore.Client
	volume  *blockstore.Volume
	upto    uint64
	created bool // this run has made the volume
	image   bool // it is an image, not an export: its snapshot does not stay
}

// verb returns the name of the command.
func (i *importRun) verb() string {
	if i.image {
		return "convert to"
	}
	return "import"
}

func (i *importRun) incoming(upto uint64) *metapb.Incoming {
	in := &metapb.Incoming{Snapshot: i.h.Snapshot[:], Size: uint64(i.h.Size), Upto: upto}
	if !i.h.Full() {
		in.Base = i.h.Base[:]
	}
	return in
}

func (i *importRun) run(ctx context.Context, in io.Reader) error {
	r, err := stream.NewReader(in)
	if err != nil {
		if errors.Is(err, stream.ErrFormat) {
			err = fmt.Errorf("%w (convert takes images of disks)", err)
		}
		return explainExport(i.path[1:], err)
	}
	i.h = r.Header()
	meta, closer, err := i.connect(i.app)
	if err != nil {
		return err
	}
	defer closer.Close()
	i.meta = meta
	if i.client, err = i.newBlockClient(meta); err != nil {
		return err
	}
	there, err := i.prepare(ctx)
	if there || err != nil {
		return errors.Join(err, i.client.Close())
	}
	err = backup.Import(ctx, backup.Sink{Device: i.volume, Upto: int64(i.upto), Note: i.note}, r)
	var taken *metapb.Snapshot
	if err == nil {
		taken, err = i.finish()
	}
	err = errors.Join(err, i.client.Close())
	if err != nil {
		return i.unfinished(err)
	}
	view := views.NewSnapshot(taken)
	return i.show(view, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "imported %s as %s\n", i.h.Name, view.At())
		return err
	})
}

func (i *importRun) unfinished(err error) error {
	return fmt.Errorf("%w\nthe import into %s has not ended: give the same command again to go on, from byte %d on", explainExport("import", err), i.path[1:], i.upto)
}

// prepare opens the volume for the import: a new one, one on which the same import was interrupted,
// or one with the base of the increment. there reports that the data was imported before.
func (i *importRun) prepare(ctx context.Context) (there bool, err error) {
	f, err := i.lookup(ctx, i.meta, i.path)
	var gone bool
	if err == nil {
		if gone, err = i.abandoned(ctx, f); err != nil {
			return false, err
		}
	}
	switch {
	case gone || status.Code(err) == codes.NotFound:
		if !i.h.Full() {
			return false, coded(exitNotFound, fmt.Errorf("%s %s: the export is what has changed since another; import that first", i.verb(), i.path[1:]))
		}
		f, err = i.meta.Create(ctx, &metapb.CreateRequest{Path: i.path, Size: uint64(i.h.Size), Attributes: i.attributes, Incoming: i.incoming(0)})
		if i.created = err == nil; !i.created {
			return false, i.explainCreate(i.path, err)
		}
	case err == nil && f.GetDirectory():
		return false, coded(exitRefused, fmt.Errorf("%s %s: it is a folder", i.verb(), i.path[1:]))
	case err == nil && f.GetIncoming() == nil:
		if there, err = i.begin(ctx); there || err != nil {
			return there, err
		}
		return false, nil
	}
	if err != nil {
		return false, i.explain(i.verb()+" "+i.path[1:], err)
	}
	return false, i.resume(ctx, f)
}

// resume opens a volume on which the same import was interrupted.
func (i *importRun) resume(ctx context.Context, f *metapb.FileInfo) (err error) {
	was := f.GetIncoming()
	if now := i.incoming(0); !bytes.Equal(was.GetSnapshot(), now.Snapshot) || !bytes.Equal(was.GetBase(), now.Base) || was.GetSize() != now.Size {
		return coded(exitRefused, fmt.Errorf("%s %s: another import has not ended, of snapshot %s; go on with that, or remove the volume", i.verb(), i.path[1:], snapshotUUID(&metapb.Snapshot{Id: was.GetSnapshot()})))
	}
	if err := i.open(ctx, i.h.Snapshot[:]); err != nil {
		return err
	}
	f, err = i.meta.Lookup(ctx, &metapb.LookupRequest{Path: i.path}) // the client that had it open until now may have imported more
	i.upto = f.GetIncoming().GetUpto()
	return i.explain(i.verb()+" "+i.path[1:], err)
}

func (i *importRun) open(ctx context.Context, incoming []byte) (err error) {
	ctx, cancel := context.WithTimeout(ctx, importOpenTime)
	defer cancel()
	i.volume, err = i.client.Open(ctx, i.path, blockstore.OpenOptions{Incoming: incoming})
	return i.explain(i.verb()+" "+i.path[1:], err)
}

// begin checks that an existing volume has the state on which the increment is based. Then it
// closes the volume to all other clients.
func (i *importRun) begin(ctx context.Context) (there bool, err error) {
	reply, err := i.meta.ListSnapshots(ctx, &metapb.ListSnapshotsRequest{Path: i.path})
	if err != nil {
		return false, i.explainSnapshot(i.verb()+" "+i.path[1:], err)
	}
	for _, s := range reply.GetSnapshots() {
		if contentsID(s) == i.h.Snapshot {
			i.say("%s is there already, as %s@%s", i.h.Name, i.path[1:], snapshotText(s))
			return true, nil
		}
	}
	base, left := beganWith(reply.GetSnapshots())
	switch {
	case i.h.Full():
		return false, coded(exitRefused, fmt.Errorf("%s %s: it is there already: choose another name", i.verb(), i.path[1:]))
	case base == nil || contentsID(base) != i.h.Base:
		return false, coded(exitRefused, fmt.Errorf("%s %s: what it has now did not begin with what the export is since, %s", i.verb(), i.path[1:], uuid.UUID(i.h.Base)))
	}
	if err := i.open(ctx, nil); err != nil {
		return false, err
	}
	file, epoch, id := i.volume.Lease()
	if base.GetFile() == file { // otherwise it must be as empty as after a switch, which the metadata servers check
		if err := i.unchanged(ctx, base); err != nil {
			return false, err
		}
	}
	for _, s := range left { // no import compares any more, since the volume is open here
		if err := i.dropSnapshot(i.meta, s); err != nil {
			return false, err
		}
	}
	_, err = i.meta.SetIncoming(ctx, &metapb.SetIncomingRequest{Client: &metapb.Client{Id: id[:], Incarnation: 1}, File: file, Epoch: epoch, Incoming: i.incoming(0)})
	if err != nil {
		return false, i.explain(i.verb()+" "+i.path[1:], err)
	}
	if err := i.volume.Close(); err != nil { // its size has changed
		return false, err
	}
	return false, i.open(ctx, i.h.Snapshot[:])
}

// beganWith is currentOf, but it ignores the snapshots, left, of imports that were killed while
// they compared.
func beganWith(all []*metapb.Snapshot) (base *metapb.Snapshot, left []*metapb.Snapshot) {
	for base = currentOf(all); base.GetDescription() == toCompare && base.GetName() == ""; {
		left = append(left, base)
		if i := slices.IndexFunc(all, func(s *metapb.Snapshot) bool { return bytes.Equal(s.Id, base.Parent) }); i >= 0 {
			base = all[i]
		} else {
			base = nil
		}
	}
	return base, left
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
		i.dropUntaken(i.meta, request, err)
		return err
	}
	defer func() { err = errors.Join(err, i.dropSnapshot(i.meta, now)) }()
	newer, err := i.client.OpenSnapshot(ctx, i.path, snapshotUUID(now))
	if err != nil {
		return err
	}
	defer newer.Close()
	older, err := i.client.OpenSnapshot(ctx, i.path, snapshotUUID(base))
	if err != nil {
		return err
	}
	defer older.Close()
	switch at, err := backup.FirstChange(ctx, changedSince(newer, older), newer.Size()); {
	case err != nil:
		return err
	case at >= 0:
		return coded(exitRefused, fmt.Errorf("%s %s: it was written to, at byte %d among others, since %s: switch back to that snapshot first", i.verb(), i.path[1:], at, snapshotText(base)))
	}
	return nil
}

// take takes a snapshot of the volume, which is open here.
func (i *importRun) take(request *metapb.SnapshotRequest) (*metapb.Snapshot, error) {
	id := uuid.New()
	request.Paths, request.Ids = []string{i.path}, [][]byte{id[:]}
	if i.image || request.Description == toCompare {
		if err := i.trackTemp(tempResource{Snapshot: id[:]}); err != nil {
			return nil, err
		}
	}
	_, reply, err := i.askSnapshots(i.cmd, i.meta, request)
	if err != nil {
		return nil, i.explainSnapshot("take a snapshot of "+i.path[1:], err)
	}
	return reply.GetSnapshots()[0], nil
}

// note saves how far the import has come.
func (i *importRun) note(upto int64) error {
	ctx, cancel := context.WithTimeout(context.Background(), i.timeout) // even if the command was stopped
	defer cancel()
	file, epoch, id := i.volume.Lease()
	_, err := i.meta.SetIncoming(ctx, &metapb.SetIncomingRequest{Client: &metapb.Client{Id: id[:], Incarnation: 1}, File: file, Epoch: epoch, Incoming: i.incoming(uint64(upto))})
	if err == nil {
		i.upto = uint64(upto)
	}
	return err
}

// finish ends the import with a snapshot of the imported data. It gets the name of the exported
// snapshot, if that is free.
func (i *importRun) finish() (*metapb.Snapshot, error) {
	request := &metapb.SnapshotRequest{Name: i.name, Description: "imported", Origin: i.h.Snapshot[:]}
	if _, name, named := strings.Cut(i.h.Name, "@"); named && i.name == "" && fsm.CheckSnapshotName(name) == nil {
		request.Name = name
	}
	taken, err := i.take(request)
	if exitCode(err) == exitRefused && i.name == "" && request.Name != "" {
		request.Name = ""
		taken, err = i.take(request)
	}
	return taken, err
}
