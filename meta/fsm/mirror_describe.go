package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
)

// TreeBuilder describes the entries of a mirror as the tree of a point.
type TreeBuilder struct {
	*txn
	m         *mirrorpb.Mirror
	result    *mirrorpb.Tree
	exported  map[string][]*fsmpb.Export // by path
	schedules []*fsmpb.BackupSchedule
	foreign   map[string]string // see namedByOthers
}

// NewTreeBuilder returns a builder without entries.
func (v *View) NewTreeBuilder(m *mirrorpb.Mirror) *TreeBuilder {
	b := &TreeBuilder{txn: v.txn, m: m, result: &mirrorpb.Tree{Followed: m.Followed}, exported: map[string][]*fsmpb.Export{},
		schedules: v.BackupSchedules(), foreign: v.namedByOthers(m)}
	for _, e := range v.Exports() {
		b.exported[e.Path] = append(b.exported[e.Path], e)
	}
	return b
}

// convert copies the fields that two messages have in common by number. It returns nil for nil.
func convert[T any, To interface {
	*T
	proto.Message
}](from proto.Message) To {
	if !from.ProtoReflect().IsValid() {
		return nil
	}
	to := To(new(T))
	data, _ := proto.Marshal(from) // both were decoded before, so neither call can fail
	_ = proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, to)
	return to
}

func kindOf(n *fsmpb.Node) mirrorpb.Entry_Kind {
	switch {
	case n.Directory:
		return mirrorpb.Entry_DIRECTORY
	case n.Link != "":
		return mirrorpb.Entry_LINK
	case n.Small != 0, n.Size == 0 && IsFile(n):
		return mirrorpb.Entry_SMALL_FILE
	case n.Size == 0:
		return mirrorpb.Entry_EMPTY_VOLUME
	}
	return mirrorpb.Entry_MEMBER
}

// Add appends an entry. The snapshot is nil unless the entry has data in chunks.
func (b *TreeBuilder) Add(e TreeEntry, snapshot *fsmpb.Snapshot) error {
	n, other := e.Node, b.foreign[string(b.uuidOf(e.ID, e.Node))]
	if len(n.Mirror) > 0 && !bytes.Equal(n.Mirror, b.m.Id) {
		other = b.mirror(n.Mirror).GetName()
	}
	if other != "" {
		return refusef("%s also belongs to mirror %s; move it elsewhere, or remove one of the mirrors", e.Path, other)
	}
	out := b.describe(e.ID, e.Path, n)
	if snapshot != nil && snapshot.Size > 0 {
		out.Kind, out.Size, out.Local = mirrorpb.Entry_MEMBER, snapshot.Size, localOf(snapshot)
	} else if out.Kind == mirrorpb.Entry_MEMBER { // its holder has truncated it
		out.Kind = mirrorpb.Entry_SMALL_FILE
	}
	if !n.Directory && n.Link == "" {
		b.describeVolume(out, e.ID, n)
	}
	if e.Root {
		b.addAbove(n.Parent)
	}
	b.result.Entries = append(b.result.Entries, out)
	return nil
}

func localOf(s *fsmpb.Snapshot) *mirrorpb.Entry_Local {
	return &mirrorpb.Entry_Local{Snapshot: s.Id, File: s.File, IdleEpoch: s.IdleEpoch, Generation: s.DataGeneration}
}

func (b *TreeBuilder) describe(id uint64, file string, n *fsmpb.Node) *mirrorpb.Entry {
	out := &mirrorpb.Entry{Path: file, Kind: kindOf(n), IsFile: IsFile(n), Link: n.Link, Created: n.Created,
		Posix: convert[mirrorpb.Posix](PosixOf(n)), Attributes: convert[mirrorpb.Attributes](n.Own)}
	if n.Small != 0 {
		out.Content = slices.Clone(b.contents.Get(nodeKey(id)))
	}
	return out
}

func (b *TreeBuilder) describeVolume(out *mirrorpb.Entry, id uint64, n *fsmpb.Node) {
	out.Uuid, out.Serial = b.uuidOf(id, n), serialOf(b.txn, id, n)
	out.Named = namesVolume(b.m, out.Uuid)
	out.Labels, out.Schedule = b.labelsOf(out.Path, n), convert[mirrorpb.Schedule](n.Schedule)
	for _, e := range b.exported[out.Path] {
		switch {
		case isGuard(e):
			out.Guarded = true
		case e.Snapshot != "":
			out.SnapshotExports = append(out.SnapshotExports, convert[mirrorpb.Export](e))
		default:
			out.Exports = append(out.Exports, convert[mirrorpb.Export](e))
		}
	}
	marked := HasMarkedSerial(n) && b.level() >= SANLevel
	if marked && path.Dir(out.Path) == path.Join("/", b.m.Prefix) {
		b.result.MarkedTargets = true
	}
	l := b.lunOn(id, n)
	if l == nil {
		return
	}
	out.Lun = &mirrorpb.Lun{Target: n.Target, Number: l.Number, BlockSize: l.BlockSize, ReadOnly: l.ReadOnly, Kept: l.Kept, Disk: n.Disk, Masked: l.Mask != nil,
		Marked: marked}
	if targetIn(b.result, n.Target) == nil {
		b.result.Targets = append(b.result.Targets, convert[mirrorpb.Target](b.target(n.Target)))
	}
}

func targetIn(t *mirrorpb.Tree, name string) *mirrorpb.Target {
	if i := slices.IndexFunc(t.GetTargets(), func(t *mirrorpb.Target) bool { return t.Name == name }); i >= 0 {
		return t.Targets[i]
	}
	return nil
}

// labelsOf adds the name of a backup schedule that selects a volume, if the limits allow that.
func (b *TreeBuilder) labelsOf(file string, n *fsmpb.Node) map[string]string {
	for _, s := range b.schedules {
		if !slices.ContainsFunc(s.Paths, func(p string) bool { return Within(file, p) }) || !BackupSelector(s).Matches(n.Labels) {
			continue
		}
		labels := map[string]string{}
		maps.Copy(labels, n.Labels)
		if labels[metapb.ScheduleLabel] = s.Name; CheckLabels(labels) == nil {
			return labels
		}
	}
	return n.Labels
}

func (b *TreeBuilder) addAbove(id uint64) {
	for id != Root {
		n, file := b.node(id), b.pathOf(id)
		known := slices.ContainsFunc(b.result.Above, func(e *mirrorpb.Entry) bool { return e.Path == file })
		if known || file == path.Clean(b.m.Prefix) {
			return
		}
		b.result.Above, id = append(b.result.Above, b.describe(id, file, n)), n.Parent
	}
}

// Tree returns the tree, unless it lacks a followed directory or exceeds a limit.
func (b *TreeBuilder) Tree() (*mirrorpb.Tree, error) {
	return b.result, cmp.Or(b.checkFollowedExist(b.m), checkTreeSize(b.result))
}

func checkTreeSize(t *mirrorpb.Tree) error {
	if n := len(t.Members()); n > MaxMirrorMembers {
		return fmt.Errorf("the mirror has %d volumes and large files, and the maximum is %d; split it: %w", n, MaxMirrorMembers, ErrInvalid)
	}
	if n := proto.Size(t); n > MaxMirrorTree {
		return fmt.Errorf("the names and small files of the mirror take %d bytes, and the maximum is %d; split it: %w", n, MaxMirrorTree, ErrInvalid)
	}
	return nil
}
