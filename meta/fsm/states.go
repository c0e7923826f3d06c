package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

func retiredKey(volume, state uint64) []byte { return append(nodeKey(volume), nodeKey(state)...) }

// putRetired stores a file that is kept for its snapshots, with its entry in the index.
func (tx *txn) putRetired(id uint64, n *fsmpb.Node) {
	tx.putNode(id, n)
	tx.put(tx.retired, retiredKey(n.ReplacedBy, id), mark(n.Emptying))
}

// volumeOf returns the file that has the name of a file's volume: itself, unless it is retired.
func (tx *txn) volumeOf(file uint64) uint64 {
	if n := tx.node(file); n != nil {
		return cmp.Or(n.ReplacedBy, file)
	}
	return file
}

// statesOf returns the files of a volume: its retired states, oldest first, and then the present
// one.
func (tx *txn) statesOf(volume uint64) (files []uint64) {
	for _, key := range keysWith(tx.retired, nodeKey(volume)) {
		files = append(files, number(key[8:]))
	}
	return append(files, volume)
}

// Sources returns the files that hold the data of a volume and its snapshots: its own states, and
// the files of other volumes that they read from.
func (v *View) Sources(f *File) (own, shared []uint64) {
	own = v.statesOf(f.ID)
	for _, file := range own {
		for _, s := range v.chain(v.parent(v.node(file))) {
			if slices.Contains(own, s.File) {
				break // that state has its own turn
			}
			if !slices.Contains(shared, s.File) {
				shared = append(shared, s.File)
			}
		}
	}
	return own, shared
}

// volumeSnapshots returns the snapshots of all states of a volume, oldest first, those being
// deleted included.
func (tx *txn) volumeSnapshots(volume uint64) (out []*fsmpb.Snapshot) {
	for _, f := range tx.statesOf(volume) {
		out = append(out, tx.snapshotsOf(f)...)
	}
	return out
}

// countSnapshots counts the snapshots of a file's volume, those being deleted included. It counts
// their layers.
func (tx *txn) countSnapshots(file uint64, n *fsmpb.Node) int {
	if n.ReplacedBy != 0 && n.Deleted == 0 {
		return tx.countSnapshots(n.ReplacedBy, tx.node(n.ReplacedBy))
	}
	count := max(len(n.Layers), 1) - 1
	for _, key := range keysWith(tx.retired, nodeKey(file)) {
		count += len(tx.node(number(key[8:])).GetLayers()) - 1
	}
	return count
}

// newestSeenSnapshot returns the id of the snapshot that users see as the beginning of a file's
// present data: its newest one, or else its parent. nil: none.
func (tx *txn) newestSeenSnapshot(file uint64, n *fsmpb.Node) []byte {
	if own := seen(tx.snapshotsOf(file)); len(own) > 0 {
		return own[len(own)-1].Id
	}
	return seenAs(tx.parent(n))
}

// seenAs returns the id of a snapshot, or, if it is being deleted, of its parent.
func seenAs(s *fsmpb.Snapshot) []byte {
	if s.GetDeleting() {
		return s.Parent
	}
	return s.GetId()
}

// switchTo replaces the file that has a volume's name by a new clone of one of the volume's
// snapshots. The old file stays for its snapshots, as a retired state; the data that it got after
// the last of them are deleted. The leader has checked that no client holds it. It was left clean,
// so no write to it is in flight, and no client will ever open it again.
func (tx *txn) switchTo(c *fsmpb.SwitchSnapshot) (*File, error) {
	s, old, err := tx.checkSwitch(c)
	if err != nil {
		return nil, err
	}
	seconds := uint32(0)
	if tx.command.GetSwitchSnapshot() != nil { // the rollbacks of a mirror discard only what it has received
		seconds = tx.trashSeconds(c.File, old)
	}
	return tx.replaceState(c, s, old, seconds)
}

// replaceState is switchTo after its checks. The old state stays in the trash for so many seconds.
func (tx *txn) replaceState(c *fsmpb.SwitchSnapshot, s *fsmpb.Snapshot, old *fsmpb.Node, seconds uint32) (*File, error) {
	keeps := seconds > 0 && old.Incoming == nil
	if err := tx.checkKeepState(c.File, old); err != nil && keeps {
		return nil, err
	}
	if err := tx.charge(old.Parent, charged(old), s.Size); err != nil {
		return nil, fmt.Errorf("%s: %w", tx.pathOf(c.File), err)
	}
	if keeps {
		tx.keepState(c.File, old, seconds)
	}
	id := tx.count(lastNodeKey)
	return tx.file(id, succeed(tx, id, c.File, old, s)), nil
}

// succeed creates a clone of a snapshot with an ID, which takes the place of the volume's file.
func succeed(tx *txn, id, file uint64, old *fsmpb.Node, s *fsmpb.Snapshot) *fsmpb.Node {
	n := &fsmpb.Node{Parent: old.Parent, Name: old.Name, Own: old.Own, ChunkSize: old.ChunkSize, Size: s.Size, Layers: []uint32{FirstLayer}, Clean: true,
		Created: old.Created, ParentSnapshot: s.Id, Target: old.Target, Identity: cmp.Or(old.Identity, file),
		Schedule: old.Schedule, Posix: old.Posix, Initiators: tx.nobodyKnows(), Attachments: old.Attachments}
	n.Creation, n.Labels, old.Creation, old.Labels = old.Creation, old.Labels, nil, nil
	n.Backups, old.Backups = old.Backups, nil
	n.Mirror, old.Mirror = old.Mirror, nil
	n.Repairs, n.MarkedSerial = old.Repairs, old.MarkedSerial
	if IsFile(old) && tx.level() >= fileBackupLevel {
		n.Token = restoredToken
	}
	tx.putChild(id, n)
	tx.put(tx.names, nameKeyOf(n.Parent, n.Name), nodeKey(id))
	formerInitiatorTable{tx}.add(file, old)
	countDiskRollback(tx, n.Parent)
	tx.moveLun(old.Target, file, id)
	tx.retire(file, old, id)
	tx.pruneRetired(id)
	LostChunks{tx}.expose(id)
	return n
}

// checkSwitch returns the new parent, and the node of the file that has the volume's name.
func (tx *txn) checkSwitch(c *fsmpb.SwitchSnapshot) (*fsmpb.Snapshot, *fsmpb.Node, error) {
	s, err := tx.liveSnapshot(c.Id)
	if err != nil {
		return nil, nil, err
	}
	return tx.checkSwitchTo(tx.standIn(s), c)
}

func (tx *txn) checkSwitchTo(s *fsmpb.Snapshot, c *fsmpb.SwitchSnapshot) (*fsmpb.Snapshot, *fsmpb.Node, error) {
	n, err := tx.namedNode(c.File)
	switch {
	case err != nil:
		return nil, nil, err
	case tx.volumeOf(s.File) != c.File || n.Epoch != c.Epoch:
		return nil, nil, fmt.Errorf("%s: %w", tx.pathOf(c.File), ErrConflict)
	case n.Target != "" && tx.target(n.Target).GetEnabled() && !isHidden(tx.lunOn(c.File, n)):
		return nil, nil, fmt.Errorf("%s is %w as a LUN of target %s; take the LUN offline (iscsi lun-set --offline) or stop the target first",
			tx.pathOf(c.File), ErrInUse, n.Target)
	case !n.Clean:
		return nil, nil, fmt.Errorf("%s: %w", tx.pathOf(c.File), ErrUnclean)
	case tx.depth(s.File) >= MaxParents:
		return nil, nil, fmt.Errorf("%s: %w", tx.pathOf(c.File), ErrTooDeep)
	}
	return s, n, nil
}

// moveLun points a LUN to another file, and moves its reservations there. No initiator has
// identified the new file yet, and those that knew the old one take it for that.
func (tx *txn) moveLun(target string, old, now uint64) {
	if r := (reservationTable{tx}).get(old); r.Revision != 0 {
		if tx.level() >= SANLevel {
			r.Outsiders = outsidersAfterRollback(r)
		}
		r.Known = nil
		tx.putMessage(tx.reservations, nodeKey(now), r)
		tx.delete(tx.reservations, nodeKey(old))
	}
	t := tx.target(target)
	if target == "" || t == nil {
		return
	}
	for _, l := range t.Luns {
		if l.File == old {
			l.File, l.Unblocked = now, nil
		}
	}
	tx.putTarget(t)
}

// retire makes a file a retired state of another, and its own retired states too.
func (tx *txn) retire(id uint64, n *fsmpb.Node, to uint64) {
	for _, key := range keysWith(tx.retired, nodeKey(id)) {
		state := number(key[8:])
		f := tx.node(state)
		if f == nil {
			tx.fail(fmt.Errorf("retired state %d of file %d: %w", state, id, ErrCorrupt))
			return
		}
		tx.delete(tx.retired, key)
		f.ReplacedBy = to
		tx.putRetired(state, f)
	}
	if n.Flattening = false; len(n.ParentSnapshot) > 0 {
		tx.putChild(id, n)
	}
	n.ReplacedBy, n.Target, n.Identity, n.Incoming, n.Schedule, n.Attachments = to, "", 0, nil, nil, nil
	n.Emptying = tx.fileCounts(id).Chunks > 0
	tx.putRetired(id, n)
}

// pruneRetired forgets the retired states of volumes that are no longer needed, and tombstones
// without states. That may release their parents, so it continues with the volumes of those.
func (tx *txn) pruneRetired(volumes ...uint64) {
	for len(volumes) > 0 {
		volume := volumes[0]
		volumes = volumes[1:]
		for _, key := range slices.Backward(keysWith(tx.retired, nodeKey(volume))) {
			id := number(key[8:])
			if n := tx.node(id); n != nil && !tx.keeps(id, n) {
				if below := tx.parentVolume(n); !slices.Contains(volumes, below) {
					volumes = append(volumes, below)
				}
				tx.forgetNode(id, n)
			}
		}
		if n := tx.node(volume); n.GetDeleted() != 0 && len(tx.statesOf(volume)) == 1 {
			tx.forgetNode(volume, n)
		}
	}
}

// keeps reports whether a retired state has a snapshot that is needed, or is an unfinished copy of
// a snapshot with other children.
func (tx *txn) keeps(id uint64, n *fsmpb.Node) bool {
	if n.Copying {
		return len(tx.childrenOf(n.ParentSnapshot)) > 1
	}
	return slices.ContainsFunc(tx.snapshotsOf(id), tx.needed)
}

// parentVolume returns the volume of a file's parent, or 0 if the file has none any more.
func (tx *txn) parentVolume(n *fsmpb.Node) uint64 {
	return tx.volumeOf(tx.snapshot(n.ParentSnapshot).GetFile())
}

// forgetVolume deletes a file with its retired states, or an empty directory. Deleted volumes that
// only it has needed go with it.
func (tx *txn) forgetVolume(id uint64, n *fsmpb.Node) {
	for _, s := range tx.volumeSnapshots(id) {
		if tx.outlivesVolume(n, s) {
			tx.deleteExcept(id, n, s.Created, tx.isBeingMirrored)
			return
		}
	}
	var below []uint64
	forget := func(id uint64, n *fsmpb.Node) {
		if volume := tx.parentVolume(n); volume != 0 {
			below = append(below, volume)
		}
		tx.forgetNode(id, n)
	}
	for _, key := range keysWith(tx.retired, nodeKey(id)) {
		state := number(key[8:])
		if f := tx.node(state); f != nil {
			forget(state, f)
		}
	}
	forget(id, n)
	tx.pruneRetired(below...)
}

// emptied notes that chunk servers have deleted all data of a retired state's last layer, which no
// snapshot shows.
func (tx *txn) emptied(c *fsmpb.Emptied) (*File, error) {
	n, err := tx.fileNode(c.File)
	if err != nil {
		return nil, err
	}
	if n.ReplacedBy == 0 {
		return nil, fmt.Errorf("%s is still linked: %w", tx.pathOf(c.File), ErrInvalid)
	}
	n.Emptying = false
	tx.putRetired(c.File, n)
	return tx.file(c.File, n), nil
}
