package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/packpb"
	"pstorage/meta/targetpb"
)

// missedChange is a change that recovered metadata lacks. prepare runs before the copy of the
// metadata is made, and the function that it returns afterward.
type missedChange struct {
	name     string
	commands string // of the state machine, which it covers; the steps of a mirror are "mirror.STEP"
	prepare  func(s *reviewStage, path string) func()
}

// changing returns a prepare function for one volume with a snapshot and later writes.
func changing(o outcome, change func(*tracked)) func(*reviewStage, string) func() {
	return func(s *reviewStage, path string) func() {
		v := s.create(path).snapshot().write(0, 4)
		return func() { change(v); v.outcome = o }
	}
}

var withTrash = &metapb.Attributes{Trash: 3600}

var missedChanges = []missedChange{
	{"written", "grant reconciled close", changing(exact, func(v *tracked) { v.write(2, 4) })},
	{"allocated", "allocate", changing(exact, func(v *tracked) { v.write(wholeChunk, 4) })},
	{"trimmed", "", changing(exact, func(v *tracked) { v.trim(2, 4) })},
	{"grown", "resize", changing(usable, func(v *tracked) { v.resize(3 * chunkSize) })},
	{"grown-written", "", changing(exact, func(v *tracked) { v.resize(3*chunkSize).write(2*wholeChunk, 1) })},
	{"shrunk", "set_length", changing(usable, func(v *tracked) { v.setLength(chunkSize) })},
	{"snapshotted", "take_snapshots snapshot_flushed", changing(exact, func(v *tracked) { v.snapshot().write(1, 2).snapshot() })},
	{"merged", "delete_snapshot give_up_snapshots merged", changing(exact, func(v *tracked) { v.deleteNewest().write(1, 2).snapshot().deleteNewest() })},
	{"rolled-back", "switch_snapshot emptied", changing(exact, func(v *tracked) { v.rollBack(0).write(3, 2) })},
	{"rolled-back-unwritten", "", changing(exact, func(v *tracked) { v.rollBack(0) })},
	{"rolled-back-with-trash", "", changing(exact, func(v *tracked) { v.set(withTrash).rollBack(0).write(3, 2) })},
	{"rolled-back-twice", "", changing(exact, func(v *tracked) { v.snapshot().rollBack(0).write(3, 2).snapshot().write(9, 1).rollBack(2).write(5, 1) })},
	{"rollback-undone", "", changing(usable, func(v *tracked) { v.set(withTrash).rollBack(0).write(3, 2).s.restore(v.path, true) })},
	{"cloned", "clone", changing(exact, func(v *tracked) {
		v.clone(v.path+"-old").late(exact).write(1, 1)
		v.snapshot().clone(v.path+"-new").late(exact).write(1, 1)
	})},
	{"cloned-live", "", changing(exact, func(v *tracked) { v.cloneLive(v.path+"-clone").late(exact).write(1, 1); v.write(2, 1) })},
	{"lun", "add_lun grow_lun remove_lun delete_target", changing(exact, serveAsLUN)},
	{"imported", "set_incoming", func(s *reviewStage, path string) func() {
		v := s.beginImport(path)
		return func() { v.endImport().write(1, 2) }
	}},
	{"renamed", "rename", changing(exact, func(v *tracked) { v.s.rename(v.path, v.path+"-now", metapb.RenameRequest_KEEP) })},
	{"deleted", "remove remove_name swept", changing(freed, func(v *tracked) { v.remove(freed) })},
	{"trashed", "", changing(exact, func(v *tracked) { v.set(withTrash).remove(exact) })},
	{"recreated", "create", changing(reported, func(v *tracked) { v.remove(reported).s.create(v.path).late(padded).write(wholeChunk, 1) })},
	{"random", "", changing(exact, changeAtRandom)},
	{"swapped", "", func(s *reviewStage, path string) func() {
		a, b := s.create(path), s.create(path+"-other")
		return func() { s.rename(a.path, b.path, metapb.RenameRequest_EXCHANGE) }
	}},
	{"restored", "restore_trash", func(s *reviewStage, path string) func() {
		v := s.create(path).set(withTrash).remove(reported)
		return func() { s.restore(path, false); v.write(0, 1) }
	}},
	{"purged", "purge_trash", func(s *reviewStage, path string) func() {
		s.create(path).set(withTrash).remove(reported)
		return func() {
			s.did(metapb.NewTrashClient(s.admin).PurgeTrash(s.ctx, &metapb.PurgeTrashRequest{Ids: []uint64{s.trashEntry(path)}}))
		}
	}},
	{"flattened", "flatten flattened", func(s *reviewStage, path string) func() {
		parent := s.create(path + "-parent").snapshot()
		v := parent.clone(path)
		return func() { v.flatten(); parent.remove(reported) }
	}},
	{"compacted", "begin_copy end_copy", func(s *reviewStage, path string) func() {
		parent := s.create(path+"-parent").write(0, wholeChunk).write(wholeChunk, wholeChunk).snapshot()
		v, file := parent.clone(path), parent.info().Id
		parent.remove(absent)
		return func() {
			v.write(0, wholeChunk).write(wholeChunk, 8)
			s.await("the parent is compacted", func() bool { return !s.stored(file) })
		}
	}},
	{"small", "make_inode write_content", func(s *reviewStage, path string) func() {
		s.smallFile(path).outcome = named
		moved := s.smallFile(path + "-moved")
		return func() { moved.write(0, 1).outcome = padded }
	}},
	{"packed", "pack", func(s *reviewStage, path string) func() {
		packed, unpacked, repacked := s.create(path), s.create(path+"-undone").packAs("2+1"), s.create(path+"-again").packAs("2+1")
		return func() {
			packed.packAs("2+1").write(1, 1)
			unpacked.packAs(packpb.None)
			repacked.write(0, wholeChunk).packAs("3+1")
		}
	}},
}

// cloneLive clones the present data.
func (v *tracked) cloneLive(path string) *tracked {
	v.use(func(*blockstore.Volume) {
		v.s.did(v.s.admin.CloneVolume(v.s.ctx, &metapb.CloneRequest{Path: v.path, NewPath: path, Uuid: v.s.newID(), Attributes: attributes(2, 1)}))
	})
	return v.s.track(&tracked{path: path, data: slices.Clone(v.data)})
}

// serveAsLUN grows a volume as a LUN, and writes its end. It also creates and deletes another LUN.
func serveAsLUN(v *tracked) {
	s, targets := v.s, targetpb.NewTargetsClient(v.s.admin)
	t, err := targets.CreateTarget(s.ctx, &targetpb.CreateTargetRequest{Name: "missed", Portals: []*targetpb.Portal{{Address: "127.0.0.1:3260", Group: 1}}})
	s.need(err)
	s.did(targets.AddLun(s.ctx, &targetpb.AddLunRequest{Name: t.Name, Volume: v.path}))
	s.did(targets.AddLun(s.ctx, &targetpb.AddLunRequest{Name: t.Name, Number: 1, Size: chunkSize}))
	s.did(targets.GrowLun(s.ctx, &targetpb.GrowLunRequest{Name: t.Name, Size: 3 * chunkSize}))
	s.did(targets.RemoveLun(s.ctx, &targetpb.RemoveLunRequest{Name: t.Name, Force: true}))
	s.did(targets.DeleteTarget(s.ctx, &targetpb.DeleteTargetRequest{Name: t.Name, Force: true}))
	v.data = append(v.data, make([]byte, chunkSize)...)
	v.write(2*wholeChunk, 1)
}

func (s *reviewStage) beginImport(path string) *tracked {
	v := s.track(&tracked{path: path, data: make([]byte, chunkSize), ticket: s.newID()})
	s.did(s.admin.Create(s.ctx, &metapb.CreateRequest{Path: path, Size: chunkSize, Attributes: attributes(2, 1),
		Incoming: &metapb.Incoming{Snapshot: v.ticket, Size: chunkSize}}))
	return v.write(0, 2)
}

func (v *tracked) endImport() *tracked {
	s := v.s
	v.write(2, 2).use(func(dev *blockstore.Volume) {
		file, epoch, _ := dev.Lease()
		s.did(s.admin.SetIncoming(s.ctx, &metapb.SetIncomingRequest{Client: s.store.Self(), File: file, Epoch: epoch,
			Incoming: &metapb.Incoming{Snapshot: v.ticket, Size: chunkSize, Upto: chunkSize}}))
		s.did(s.admin.Snapshot(s.ctx, &metapb.SnapshotRequest{Paths: []string{v.path}, Ids: [][]byte{s.newID()}, Origin: v.ticket}))
	})
	v.ticket = nil
	return v
}

// packAs fills the first chunk, and waits until that has the encoding.
func (v *tracked) packAs(encoding string) *tracked {
	if v.data[chunkSize-block.Size] == 0 {
		v.write(0, wholeChunk)
	}
	key := fsm.ChunkKey{File: v.set(&metapb.Attributes{Encoding: encoding}).info().Id}
	v.s.await(v.path+" is converted", func() (done bool) {
		v.s.view(func(view *fsm.View) {
			packs := view.Packs().Of(key)
			done = len(packs) == 0 && encoding == packpb.None ||
				len(packs) == 1 && fmt.Sprintf("%d+%d", packs[0].Identity.Data, packs[0].Identity.Parity) == encoding
		})
		return done
	})
	return v
}

// changeAtRandom grows a tree of snapshots and clones. Each new file is written, or it leaves no
// trace on the chunk servers.
func changeAtRandom(first *tracked) {
	r, all := first.s.random, []*tracked{first}
	for step := range 12 {
		v := all[r.IntN(len(all))]
		switch r.IntN(5) {
		case 0:
			v.snapshot()
		case 1:
			v.snapshot().write(r.Int64N(16), 1).deleteNewest()
		case 2:
			v.snapshot().rollBack(r.IntN(len(v.snapshots)))
		case 3:
			v = v.snapshot().clone(fmt.Sprint(first.path, step)).late(exact)
			all = append(all, v)
		case 4:
			v.trim(r.Int64N(16), 2)
		}
		v.write(r.Int64N(2)*wholeChunk+r.Int64N(16), 2)
	}
}

// otherCommands has, by reason, the commands that no missed change names.
var otherCommands = map[string]string{
	"missAll replaces a chunk server, and recovers twice": `alter forget create_server update_server servers_changed release_server drop_server
		recovered change_review`,
	"they write volumes, and take and delete snapshots, only through the commands of other changes, or as those do": `start_task update_task
		mirror.add_point mirror.abandon`,
	"they change only the record of a mirror": `mirror.set mirror.request mirror.compare mirror.raise_term mirror.yield mirror.consent
		mirror.report mirror.stamp mirror.use_trees mirror.accept_unmirrored`,
	"the tests of losses and scrubs recover from older metadata": `set_scrub_state change_losses`,
	"every recovery starts a new data generation":                `set_divergence`,
	"they change no volume's data, size or name": `init reply set_attributes set_config set_member join_member remove_member raise_level
		protect_snapshot set_schedule set_quota set_labels create_target set_target set_account delete_account save_reservations set_export
		delete_export set_key set_host set_authority set_protection admit_node revoke_node add_token revoke_token bind_server rotate_authority
		bind_member change_inode set_attachment set_serving_node remove_serving_node set_resource delete_resource place_resource record_events
		record_sample change_peer set_license set_console_account delete_console_account set_absences forget_hosts name_member set_password
		set_backup_repository delete_backup_repository set_backup_schedule delete_backup_schedule run_backup_schedule record_backups
		record_prune create_api_token revoke_api_token claim_key complete_key set_tenant_limits record_disk_key set_votes set_shutdown
		set_disk_warning set_lun set_host_group delete_host_group bind_nbd_client unbind_nbd_client`,
}

// The fields of Command are the rows of the state machine's table (TestEveryCommandHasAnExecutor).
func TestEveryCommandIsMissedByARecoveryOrHarmless(t *testing.T) {
	listed := map[string]bool{}
	list := func(names string) {
		for name := range strings.FieldsSeq(names) {
			listed[name] = true
		}
	}
	for _, c := range slices.Concat(missedChanges, missedTransfers) {
		list(c.commands)
	}
	for _, names := range otherCommands {
		list(names)
	}
	for prefix, m := range map[string]proto.Message{"": &fsmpb.Command{}, "mirror.": &mirrorpb.Change{}} {
		fields := m.ProtoReflect().Descriptor().Oneofs().Get(0).Fields()
		for i := range fields.Len() {
			name := prefix + string(fields.Get(i).Name())
			if !listed[name] {
				t.Errorf("%s is neither in missedChanges nor in otherCommands; decide what mds-recover does if it misses that", name)
			}
			delete(listed, name)
		}
	}
	for name := range listed {
		t.Errorf("%s is not a command", name)
	}
}
