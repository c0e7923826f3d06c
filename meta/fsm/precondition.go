package fsm

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

// # Revisions
//
// A revision is a digest of what an administrator can change about an object. It is not stored, so
// objects of earlier releases have one, and opening or writing a volume does not change it. Every
// metadata server must compute the same value, so its encoding is part of the format.

// Revision returns the revision of a volume or directory, which is never 0. A rollback changes it,
// because the volume continues in another file.
func (f *File) Revision() uint64 {
	n := f.Node
	d := make(revisionDigest, 0, 256).number(f.ID).text(f.Path).text(n.Target).number(n.Size).number(n.Quota.GetLimit())
	return d.fields(n.Own).fields(n.Schedule).labels(n.Labels).sum()
}

// SnapshotRevision returns the revision of a snapshot, which is never 0.
func SnapshotRevision(s *fsmpb.Snapshot) uint64 {
	d := make(revisionDigest, 0, 256).text(string(s.Id)).text(s.Name).text(s.Description)
	return d.text(fmt.Sprint(s.Protected)).labels(s.Labels).sum()
}

// ExportRevision returns the revision of an NBD export, which is 0 only for nil.
func ExportRevision(e *fsmpb.Export) uint64 {
	if e == nil {
		return 0
	}
	d := make(revisionDigest, 0, 256).text(e.Path).text(e.Snapshot).text(e.Address).number(uint64(e.Created))
	return d.text(fmt.Sprint(e.ReadOnly)).texts(e.Hosts).texts(e.Clients).sum()
}

// revisionDigest is an unambiguous encoding of values. That of protocol buffers may differ between
// versions of the library.
type revisionDigest []byte

func (d revisionDigest) number(n uint64) revisionDigest { return binary.AppendUvarint(d, n) }

func (d revisionDigest) text(s string) revisionDigest { return append(d.number(uint64(len(s))), s...) }

func (d revisionDigest) texts(list []string) revisionDigest {
	d = d.number(uint64(len(list)))
	for _, s := range list {
		d = d.text(s)
	}
	return d
}

// fields adds the fields that are set in a message of scalars.
func (d revisionDigest) fields(message proto.Message) revisionDigest {
	m := message.ProtoReflect()
	for i, fields := 0, m.Descriptor().Fields(); m.IsValid() && i < fields.Len(); i++ {
		if field := fields.Get(i); m.Has(field) {
			d = d.number(uint64(field.Number())).text(fmt.Sprint(m.Get(field).Interface()))
		}
	}
	return d.number(0)
}

func (d revisionDigest) labels(labels map[string]string) revisionDigest {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		d = d.text(key).text(labels[key])
	}
	return d
}

func (d revisionDigest) sum() uint64 {
	sum := sha256.Sum256(d)
	return max(number(sum[:8]), 1)
}

// checkPrecondition returns ErrPrecondition unless p holds or is nil. If the object does not exist,
// the error says that instead.
func (tx *txn) checkPrecondition(p *fsmpb.Precondition) error {
	if p == nil {
		return nil
	}
	if p.Task != 0 && tx.tasks.Get(taskKey(false, p.Task)) == nil {
		return fmt.Errorf("task %d has finished: %w", p.Task, ErrPrecondition)
	}
	switch {
	case p.Export != "":
		return checkRevision("export "+p.Export, ExportRevision(tx.export(p.Export)), p)
	case p.Target != "":
		return checkRevision("target "+p.Target, tx.target(p.Target).GetRevision(), p)
	case len(p.Snapshot) == 0:
		return tx.checkFileRevision(p)
	}
	s, err := tx.liveSnapshot(p.Snapshot)
	if err == nil && p.Revision != 0 && p.Revision != SnapshotRevision(s) {
		err = ErrPrecondition
	}
	return err
}

func checkRevision(object string, revision uint64, p *fsmpb.Precondition) error {
	if revision != p.Revision {
		return fmt.Errorf("%s: %w", shorten(object), ErrPrecondition)
	}
	return nil
}

func (tx *txn) checkFileRevision(p *fsmpb.Precondition) error {
	v := &View{tx}
	f, err := v.Lookup(p.Path)
	if len(p.Uuid) > 0 && (err != nil || !bytes.Equal(f.UUID, p.Uuid)) {
		if _, err := v.ByUUID(p.Uuid); err != nil {
			return err
		}
		return fmt.Errorf("%s: %w", p.Path, ErrPrecondition) // the volume has another name now
	}
	if err == nil && p.Revision != 0 && p.Revision != f.Revision() {
		err = fmt.Errorf("%s: %w", f.Path, ErrPrecondition)
	}
	return err
}
