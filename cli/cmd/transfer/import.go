package transfer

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
	"pstorage/cli/cmd/snapshot"
	"pstorage/cli/cmd/volume"
	"pstorage/cli/cmdutil"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// importOpenTime limits the opening of a volume. An import that was killed keeps the volume's lease
// for some seconds.
const importOpenTime = 30 * time.Second

// toCompare is the description of the snapshot that an import takes to find out whether the volume
// has changed.
const toCompare = "taken by import, to compare"

// snapshotText returns what follows the "@" in the name of a snapshot.
func snapshotText(s *metapb.Snapshot) string {
	if s.GetName() != "" {
		return s.GetName()
	}
	return snapshot.SnapshotUUID(s)
}

// ImportRun is one run of an import. From before its first write until there is a snapshot of the
// imported data, the metadata servers let no other client open the volume. One entry of their log
// takes that snapshot and opens the volume again (package fsm).
type ImportRun struct {
	*cmdutil.Env
	cmd        *cobra.Command
	Path, name string
	attributes *metapb.Attributes

	H       stream.Header
	Meta    metapb.MetaClient
	Client  *blockstore.Client
	volume  *blockstore.Volume
	Upto    uint64
	created bool // this run has made the volume
	image   bool // it is an image, not an export: its snapshot does not stay
}

// verb returns the name of the command.
func (i *ImportRun) verb() string {
	if i.image {
		return "convert to"
	}
	return "import"
}

func (i *ImportRun) Incoming(upto uint64) *metapb.Incoming {
	in := &metapb.Incoming{Snapshot: i.H.Snapshot[:], Size: uint64(i.H.Size), Upto: upto}
	if !i.H.Full() {
		in.Base = i.H.Base[:]
	}
	return in
}

func (i *ImportRun) run(ctx context.Context, in io.Reader) error {
	r, err := stream.NewReader(in)
	if err != nil {
		if errors.Is(err, stream.ErrFormat) {
			err = fmt.Errorf("%w (convert takes images of disks)", err)
		}
		return explainExport(i.Path[1:], err)
	}
	i.H = r.Header()
	meta, closer, err := i.Connect()
	if err != nil {
		return err
	}
	defer closer.Close()
	i.Meta = meta
	if i.Client, err = i.Admin().BlockClient(); err != nil {
		return err
	}
	there, err := i.Prepare(ctx)
	if there || err != nil {
		return errors.Join(err, i.Client.Close())
	}
	err = backup.Import(ctx, backup.Sink{Device: i.volume, Upto: int64(i.Upto), Note: i.note}, r)
	var taken *metapb.Snapshot
	if err == nil {
		taken, err = i.finish()
	}
	err = errors.Join(err, i.Client.Close())
	if err != nil {
		return i.unfinished(err)
	}
	view := views.NewSnapshot(taken)
	return i.Show(view, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "imported %s as %s\n", i.H.Name, view.At())
		return err
	})
}

func (i *ImportRun) unfinished(err error) error {
	return fmt.Errorf("%w\nthe import into %s has not ended: give the same command again to go on, from byte %d on", explainExport("import", err), i.Path[1:], i.Upto)
}

// Prepare opens the volume for the import: a new one, one on which the same import was interrupted,
// or one with the base of the increment. there reports that the data was imported before.
func (i *ImportRun) Prepare(ctx context.Context) (there bool, err error) {
	f, err := i.Lookup(ctx, i.Meta, i.Path)
	var gone bool
	if err == nil {
		if gone, err = i.Abandoned(ctx, f); err != nil {
			return false, err
		}
	}
	switch {
	case gone || status.Code(err) == codes.NotFound:
		if !i.H.Full() {
			return false, cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("%s %s: the export is what has changed since another; import that first", i.verb(), i.Path[1:]))
		}
		f, err = i.Meta.Create(ctx, &metapb.CreateRequest{Path: i.Path, Size: uint64(i.H.Size), Attributes: i.attributes, Incoming: i.Incoming(0)})
		if i.created = err == nil; !i.created {
			return false, volume.ExplainCreate(i.Env, i.Path, err)
		}
	case err == nil && f.GetDirectory():
		return false, cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s %s: it is a folder", i.verb(), i.Path[1:]))
	case err == nil && f.GetIncoming() == nil:
		if there, err = i.begin(ctx); there || err != nil {
			return there, err
		}
		return false, nil
	}
	if err != nil {
		return false, i.Explain(i.verb()+" "+i.Path[1:], err)
	}
	return false, i.resume(ctx, f)
}

// resume opens a volume on which the same import was interrupted.
func (i *ImportRun) resume(ctx context.Context, f *metapb.FileInfo) (err error) {
	was := f.GetIncoming()
	if now := i.Incoming(0); !bytes.Equal(was.GetSnapshot(), now.Snapshot) || !bytes.Equal(was.GetBase(), now.Base) || was.GetSize() != now.Size {
		return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s %s: another import has not ended, of snapshot %s; go on with that, or remove the volume", i.verb(), i.Path[1:], snapshot.SnapshotUUID(&metapb.Snapshot{Id: was.GetSnapshot()})))
	}
	if err := i.open(ctx, i.H.Snapshot[:]); err != nil {
		return err
	}
	f, err = i.Meta.Lookup(ctx, &metapb.LookupRequest{Path: i.Path}) // the client that had it open until now may have imported more
	i.Upto = f.GetIncoming().GetUpto()
	return i.Explain(i.verb()+" "+i.Path[1:], err)
}

func (i *ImportRun) open(ctx context.Context, incoming []byte) (err error) {
	ctx, cancel := context.WithTimeout(ctx, importOpenTime)
	defer cancel()
	i.volume, err = i.Client.Open(ctx, i.Path, blockstore.OpenOptions{Incoming: incoming})
	return i.Explain(i.verb()+" "+i.Path[1:], err)
}

// begin checks that an existing volume has the state on which the increment is based. Then it
// closes the volume to all other clients.
func (i *ImportRun) begin(ctx context.Context) (there bool, err error) {
	reply, err := i.Meta.ListSnapshots(ctx, &metapb.ListSnapshotsRequest{Path: i.Path})
	if err != nil {
		return false, snapshot.ExplainSnapshot(i.Env, i.verb()+" "+i.Path[1:], err)
	}
	for _, s := range reply.GetSnapshots() {
		if contentsID(s) == i.H.Snapshot {
			i.Say("%s is there already, as %s@%s", i.H.Name, i.Path[1:], snapshotText(s))
			return true, nil
		}
	}
	base, left := beganWith(reply.GetSnapshots())
	switch {
	case i.H.Full():
		return false, cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s %s: it is there already: choose another name", i.verb(), i.Path[1:]))
	case base == nil || contentsID(base) != i.H.Base:
		return false, cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s %s: what it has now did not begin with what the export is since, %s", i.verb(), i.Path[1:], uuid.UUID(i.H.Base)))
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
		if err := dropSnapshot(i.Env, i.Meta, s); err != nil {
			return false, err
		}
	}
	_, err = i.Meta.SetIncoming(ctx, &metapb.SetIncomingRequest{Client: &metapb.Client{Id: id[:], Incarnation: 1}, File: file, Epoch: epoch, Incoming: i.Incoming(0)})
	if err != nil {
		return false, i.Explain(i.verb()+" "+i.Path[1:], err)
	}
	if err := i.volume.Close(); err != nil { // its size has changed
		return false, err
	}
	return false, i.open(ctx, i.H.Snapshot[:])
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
func (i *ImportRun) unchanged(ctx context.Context, base *metapb.Snapshot) (err error) {
	request := &metapb.SnapshotRequest{Description: toCompare}
	now, err := i.take(request)
	if err != nil {
		dropUntaken(i.Env, i.Meta, request, err)
		return err
	}
	defer func() { err = errors.Join(err, dropSnapshot(i.Env, i.Meta, now)) }()
	newer, err := i.Client.OpenSnapshot(ctx, i.Path, snapshot.SnapshotUUID(now))
	if err != nil {
		return err
	}
	defer newer.Close()
	older, err := i.Client.OpenSnapshot(ctx, i.Path, snapshot.SnapshotUUID(base))
	if err != nil {
		return err
	}
	defer older.Close()
	switch at, err := backup.FirstChange(ctx, snapshot.ChangedSince(newer, older), newer.Size()); {
	case err != nil:
		return err
	case at >= 0:
		return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s %s: it was written to, at byte %d among others, since %s: switch back to that snapshot first", i.verb(), i.Path[1:], at, snapshotText(base)))
	}
	return nil
}

// take takes a snapshot of the volume, which is open here.
func (i *ImportRun) take(request *metapb.SnapshotRequest) (*metapb.Snapshot, error) {
	id := uuid.New()
	request.Paths, request.Ids = []string{i.Path}, [][]byte{id[:]}
	if i.image || request.Description == toCompare {
		if err := trackTemp(i.Env, TempResource{Snapshot: id[:]}); err != nil {
			return nil, err
		}
	}
	_, reply, err := snapshot.AskSnapshots(i.Env, i.cmd, i.Meta, request)
	if err != nil {
		return nil, snapshot.ExplainSnapshot(i.Env, "take a snapshot of "+i.Path[1:], err)
	}
	return reply.GetSnapshots()[0], nil
}

// note saves how far the import has come.
func (i *ImportRun) note(upto int64) error {
	ctx, cancel := context.WithTimeout(context.Background(), i.Timeout) // even if the command was stopped
	defer cancel()
	file, epoch, id := i.volume.Lease()
	_, err := i.Meta.SetIncoming(ctx, &metapb.SetIncomingRequest{Client: &metapb.Client{Id: id[:], Incarnation: 1}, File: file, Epoch: epoch, Incoming: i.Incoming(uint64(upto))})
	if err == nil {
		i.Upto = uint64(upto)
	}
	return err
}

// finish ends the import with a snapshot of the imported data. It gets the name of the exported
// snapshot, if that is free.
func (i *ImportRun) finish() (*metapb.Snapshot, error) {
	request := &metapb.SnapshotRequest{Name: i.name, Description: "imported", Origin: i.H.Snapshot[:]}
	if _, name, named := strings.Cut(i.H.Name, "@"); named && i.name == "" && fsm.CheckSnapshotName(name) == nil {
		request.Name = name
	}
	taken, err := i.take(request)
	if cmdutil.ExitCode(err) == cmdutil.ExitRefused && i.name == "" && request.Name != "" {
		request.Name = ""
		taken, err = i.take(request)
	}
	return taken, err
}
