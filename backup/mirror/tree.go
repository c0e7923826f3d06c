package mirror

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/backup"
	"pstorage/blockstore/block"
	"pstorage/meta/mirrorpb"
)

var errMovedOn = status.Error(codes.Aborted, "another worker has replaced the point")

// linkedTrees returns the tree of a point, linked to that of an earlier one, which may be nil.
func (r *replication) linkedTrees(ctx context.Context, p, since *mirrorpb.Point) (newer, older *mirrorpb.Tree, err error) {
	if newer, err = r.Cluster.Tree(ctx, r.id, p.Id); err == nil && since != nil {
		older, err = r.Cluster.Tree(ctx, r.id, since.Id)
	}
	switch {
	case err != nil:
		return nil, nil, err
	case newer == nil, older == nil && since != nil:
		return nil, nil, errMovedOn
	}
	newer.Link(older)
	return newer, older, nil
}

// treesDiffer counts a member as changed if one of its snapshots is lost.
func (r *replication) treesDiffer(ctx context.Context, p, since *mirrorpb.Point) (bool, error) {
	newer, older, err := r.linkedTrees(ctx, p, since)
	if err != nil || !newer.SameEntries(older) {
		return true, err
	}
	base := older.Members()
	for _, e := range newer.Members() {
		before := base[e.From-1].Local
		switch {
		case before.Lost || e.Local.Lost:
			return true, nil
		case e.Unchanged:
			continue
		}
		if changed, err := r.written(ctx, e.Path, e.Local.Snapshot, before.Snapshot); changed || err != nil {
			return changed, err
		}
	}
	return false, nil
}

// send offers the first unsent point, transfers what the peer lacks of it, and commits it.
func (r *replication) send(ctx context.Context, l *link, st *mirrorpb.Status) error {
	m, p := st.Mirror, st.Mirror.Unsent[0]
	tree, older, err := r.linkedTrees(ctx, p, m.Base)
	if err != nil {
		return err
	}
	offer, members, base := newOffer(st), tree.Members(), older.Members()
	offer.Tree = m.Offered(tree)
	incoming, err := ask(ctx, l, l.Offer, offer)
	if err != nil {
		return r.afterRefusal(ctx, st, err)
	}
	if m.OlderPeer { // an earlier release has withheld settings, which the peer has got now
		r.olderPeer = new(false)
	}
	if len(incoming.Volumes) != len(members) {
		return l.failure(refusef("it expects %d volumes instead of %d", len(incoming.Volumes), len(members)))
	}
	for i, e := range members {
		if e.Local.Lost && !incoming.Volumes[i].Done {
			return r.abandon(ctx, m)
		}
	}
	for i, e := range members {
		if incoming.Volumes[i].Done {
			continue
		}
		if err := r.transferMember(ctx, l, m, i, newDelta(e, base, incoming.Volumes[i])); err != nil {
			return r.afterFailure(ctx, st, members, i, err)
		}
	}
	// This fails if the point was abandoned, and otherwise keeps that from happening (R21abandon).
	stamped, err := r.Cluster.Change(ctx, &mirrorpb.Change{Mirror: m.Id, Generation: p.Generation, Step: &mirrorpb.Change_Stamp{Stamp: p.Id}})
	if err != nil {
		return err
	}
	r.revision = stamped.Mirror.Revision
	return r.commit(ctx, l, m, stamped.Writers)
}

// delta describes what the receiver lacks of a member.
type delta struct {
	*mirrorpb.Entry
	since  []byte // the snapshot that the receiver's file equals below shared; nil: none
	shared int64
	isNew  bool  // the receiver's file has only zeros
	size   int64 // of the receiver's file
}

func newDelta(e *mirrorpb.Entry, base []*mirrorpb.Entry, p *mirrorpb.Incoming_Progress) delta {
	d := delta{Entry: e, isNew: e.From == 0, size: int64(p.Size)}
	if d.isNew || p.Full {
		return d
	}
	if before := base[e.From-1]; !before.Local.Lost && before.Local.Generation == e.Local.Generation { // R22base
		d.since, d.shared = before.Local.Snapshot, int64(min(before.Size, e.Size))
		if before.Size != e.Size { // the layers do not show that the end of a file has moved
			d.shared -= d.shared % block.Size
		} else {
			d.shared = d.size
		}
	}
	return d
}

func (r *replication) transferMember(ctx context.Context, l *link, m *mirrorpb.Mirror, member int, d delta) error {
	source, closeSource, err := r.readSnapshot(ctx, d.Path, d.Local.Snapshot, d.since)
	if err != nil {
		return err
	}
	defer closeSource()
	if d.size < source.Device.Size() {
		return l.failure(refusef("it expects only %d bytes of %s", d.size, d.Path))
	}
	if !d.isNew {
		source = backup.Source{Device: padded{source.Device, d.size}, Changed: d.changes(source)}
	}
	return r.transfer(ctx, l, m, member, source)
}

// changes returns the source's changes below shared, all of the rest, and zeros beyond its end.
func (d delta) changes(source backup.Source) backup.Changed {
	return func(ctx context.Context, offset, length int64, limit int) ([]block.Extent, error) {
		switch end := source.Device.Size(); {
		case offset >= end:
			return []block.Extent{{Offset: offset, Length: length, Allocated: true, Zero: true}}, nil
		case offset < d.shared:
			return source.Changed(ctx, offset, min(length, d.shared-offset), limit)
		}
		return backup.AllChanged(source.Device)(ctx, offset, length, limit)
	}
}

// padded is a device with a larger size. Nothing reads from the added part.
type padded struct {
	block.Device
	size int64
}

func (p padded) Size() int64 { return p.size }
