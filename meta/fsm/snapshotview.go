package fsm

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"iter"
	"slices"

	"github.com/google/uuid"

	"pstorage/meta/fsm/fsmpb"
)

// ParseSnapshotID reads a UUID in its usual text form, and accepts no other.
func ParseSnapshotID(text string) (id []byte, ok bool) {
	u, err := uuid.Parse(text)
	if err != nil || len(text) != len(uuid.Nil.String()) {
		return nil, false
	}
	return u[:], true
}

// SnapshotLabel returns what stands for a snapshot after the "@" of "volume@name": its name, or its
// UUID if it has none.
func SnapshotLabel(s *fsmpb.Snapshot) string {
	if s.Name != "" {
		return s.Name
	}
	return snapshotName(s.Id)
}

func snapshotName(id []byte) string {
	if u, err := uuid.FromBytes(id); err == nil {
		return u.String()
	}
	return shorten(hex.EncodeToString(id))
}

// Snapshot returns a snapshot that can be read.
func (v *View) Snapshot(id []byte) (*fsmpb.Snapshot, error) { return v.liveSnapshot(id) }

// ParentOf returns the snapshot with the id if it is the file's parent, even if it is being
// deleted.
func (v *View) ParentOf(file uint64, id []byte) (*fsmpb.Snapshot, error) {
	n, err := v.fileNode(file)
	if err != nil {
		return nil, err
	}
	if len(id) == 0 || !bytes.Equal(n.ParentSnapshot, id) {
		return nil, fmt.Errorf("snapshot %s is not the parent of file %d: %w", snapshotName(id), file, ErrUnknownSnapshot)
	}
	return v.parent(n), v.err
}

// Needed tells whether a snapshot's layer has to stay: users see the snapshot, or it has children.
func (v *View) Needed(s *fsmpb.Snapshot) bool { return v.needed(s) }

// Standing returns the layers of a file, except those that are merged into the next one, or will
// be: no client may read such a layer by itself any more.
func (v *View) Standing(file uint64, n *fsmpb.Node) []uint32 {
	layers := slices.Clone(n.Layers)
	for _, s := range v.snapshotsOf(file) {
		if !v.needed(s) {
			layers = slices.DeleteFunc(layers, func(l uint32) bool { return l == s.Layer })
		}
	}
	return layers
}

// VolumeOf returns the file that has the name of a file's volume: itself, unless it is a retired
// state.
func (v *View) VolumeOf(file uint64) uint64 { return v.volumeOf(file) }

// Emptying calls yield for every retired state whose last layer still has data, until it returns
// false.
func (v *View) Emptying(yield func(file uint64, n *fsmpb.Node) bool) {
	c := v.retired.Cursor()
	for k, emptying := c.First(); k != nil; k, emptying = c.Next() {
		if len(emptying) == 0 {
			continue
		}
		if file := number(k[8:]); !yield(file, v.node(file)) {
			return
		}
	}
}

// CheckSwitch tells whether the command would be refused now.
func (v *View) CheckSwitch(c *fsmpb.SwitchSnapshot) error {
	if err := v.checkLevel(&fsmpb.Command{Command: &fsmpb.Command_SwitchSnapshot{SwitchSnapshot: c}}); err != nil {
		return err
	}
	_, _, err := v.checkSwitch(c)
	return cmp.Or(v.checkMirrorSwitch(c), err)
}

// Clones returns the paths of a snapshot's children that belong to other volumes.
func (v *View) Clones(s *fsmpb.Snapshot) []string { return v.clonesOf(s) }

// Current returns the id of the snapshot that the present data of a file's volume began as; nil:
// none.
func (v *View) Current(file uint64) []byte {
	volume := v.volumeOf(file)
	n := v.node(volume)
	if n == nil {
		return nil
	}
	return v.newestSeenSnapshot(volume, n)
}

// NamedSnapshot returns a readable snapshot of a file's volume, by its name or its UUID's text.
func (v *View) NamedSnapshot(file uint64, name string) (*fsmpb.Snapshot, error) {
	s := v.named(file, name)
	if id, ok := ParseSnapshotID(name); ok {
		if s = v.snapshot(id); s != nil && (v.volumeOf(s.File) != v.volumeOf(file) || s.Deleting) {
			s = nil
		}
	}
	switch {
	case s == nil || name == "":
		return nil, fmt.Errorf("%s@%s: %w", v.pathOf(file), shorten(name), ErrUnknownSnapshot)
	case s.Pending:
		return nil, fmt.Errorf("%s@%s: %w", v.pathOf(file), shorten(name), ErrPending)
	}
	return s, nil
}

// CheckSnapshots tells whether a command would be refused now. If it was executed before, it
// returns those snapshots.
func (v *View) CheckSnapshots(c *fsmpb.TakeSnapshots) (*Taken, error) {
	if err := v.checkLevel(&fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: c}}); err != nil {
		return nil, err
	}
	if out, err := v.takenBefore(c); out != nil || err != nil {
		return out, err
	}
	if _, err := v.checkTakes(c); err != nil {
		return nil, err
	}
	return nil, v.leadsBack(c)
}

// leadsBack refuses a snapshot that users could not switch back to. They should learn that before
// they change the volume, not when they need the earlier state. Schedules and imports are exempt,
// since their snapshots can still be read and exported.
func (v *View) leadsBack(c *fsmpb.TakeSnapshots) error {
	for _, f := range c.Files {
		if f.Snapshot.Scheduled == 0 && len(f.Snapshot.Origin) == 0 && v.depth(f.File) >= MaxParents {
			return fmt.Errorf("%s could not be rolled back to this snapshot: %w", v.pathOf(f.File), ErrTooDeep)
		}
	}
	return nil
}

// TakenSnapshots returns all snapshots of a file's volume, oldest first, those that cannot be read
// yet included.
func (v *View) TakenSnapshots(file uint64) []*fsmpb.Snapshot {
	return seen(v.volumeSnapshots(v.volumeOf(file)))
}

// Snapshots returns the readable snapshots of a file's volume, oldest first.
func (v *View) Snapshots(file uint64) []*fsmpb.Snapshot {
	return slices.DeleteFunc(shown(v.volumeSnapshots(v.volumeOf(file))), v.isTrashed)
}

// AllSnapshots calls yield for every snapshot, those being deleted included, by file, oldest first,
// until it returns false.
func (v *View) AllSnapshots(yield func(*fsmpb.Snapshot) bool) {
	c := v.layers.Cursor()
	for k, id := c.First(); k != nil; k, id = c.Next() {
		s := v.snapshot(id)
		if s == nil {
			v.fail(fmt.Errorf("layer %x belongs to no snapshot: %w", k, ErrCorrupt))
			return
		}
		if !yield(s) {
			return
		}
	}
}

// DeletedSnapshots yields the snapshots that are being deleted, by file, oldest first. It reads no
// others.
func DeletedSnapshots(v *View) iter.Seq[*fsmpb.Snapshot] {
	return func(yield func(*fsmpb.Snapshot) bool) {
		for _, key := range keysWith(v.index, []byte{deletedAlias}) {
			s := v.snapshot(v.layers.Get(key[1:]))
			if !s.GetDeleting() {
				v.fail(fmt.Errorf("layer %x belongs to no deleted snapshot: %w", key[1:], ErrCorrupt))
				return
			}
			if !yield(s) {
				return
			}
		}
	}
}

// checkSnapshots looks for contradictions between snapshots and the layers of files: each layer but
// a file's last is the newest of one snapshot.
func (v *View) checkSnapshots() error {
	records := 0
	var err error
	v.Files(func(id uint64, n *fsmpb.Node) bool {
		all := v.snapshotsOf(id)
		records += len(all)
		err = v.checkLayers(id, n, all)
		return err == nil
	})
	if have := len(keysWith(v.snapshots, nil)); err == nil && have != records {
		err = fmt.Errorf("found %d snapshots, but the files refer to %d: %w", have, records, ErrCorrupt)
	}
	if have := len(keysWith(v.layers, nil)); err == nil && have != records {
		err = fmt.Errorf("found %d snapshot layers, but the files refer to %d: %w", have, records, ErrCorrupt)
	}
	return err
}

func (v *View) checkLayers(file uint64, n *fsmpb.Node, all []*fsmpb.Snapshot) error {
	if n.Directory && len(n.Layers) == 0 && len(all) == 0 {
		return nil
	}
	if len(n.Layers) != len(all)+1 || len(all) > MaxSnapshots {
		return fmt.Errorf("file %d: layers %v, %d snapshots: %w", file, n.Layers, len(all), ErrCorrupt)
	}
	parent := seenAs(v.parent(n))
	if copied := v.copyIn(file); copied != nil {
		if parent = v.ownOnly(n.ReplacedBy, copied.Parent); v.snapshot(parent).GetDeleting() {
			parent = nil
		}
	}
	for i, s := range all {
		if s.File != file || s.Layer != n.Layers[i] || s.Layer >= n.Layers[i+1] || s.Size > n.Size && n.Posix == nil {
			return fmt.Errorf("file %d: layers %v, snapshot %s has layer %d of file %d: %w", file, n.Layers, snapshotName(s.Id), s.Layer, s.File, ErrCorrupt)
		}
		if s.Deleting {
			if s.Protected || v.needed(s) && !bytes.Equal(s.Parent, parent) {
				return fmt.Errorf("snapshot %s is being deleted and is either protected or out of order (follows %x, recorded "+
					"as following %x): %w", snapshotName(s.Id), parent, s.Parent, ErrCorrupt)
			}
			continue
		}
		if !bytes.Equal(s.Parent, parent) {
			return fmt.Errorf("snapshot %s follows %x but is recorded as following %x: %w", snapshotName(s.Id), parent, s.Parent, ErrCorrupt)
		}
		parent = s.Id
	}
	return nil
}
