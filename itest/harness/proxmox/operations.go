package proxmox

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"pstorage/internal/retry"
	"pstorage/itest/harness/eventually"
)

// Scenarios work both with the stand-ins and with the modules of Proxmox VE.
var Scenarios = []Scenario{
	{Name: "disks", steps: func(s *site) {
		s.each(allocation, refusals, resizing, renaming, streams, noPlace, failedWriteback, space, silentCommand)
	}},
	{Name: "snapshots", steps: func(s *site) { s.each(snapshots, containerBackup, templates, snapshotClone, idleDisks) }},
	{Name: "hosts", steps: func(s *site) { s.each(liveMigration, leftovers, sharedDisk, deadHost, frozenHost, clusterDown) }},
	{Name: "recovery", steps: recovery},
	{Name: "orphans", steps: orphans},
	{Name: "conflicts", steps: func(s *site) {
		s.each(stalledStart, lostQuorum, stalledDeletion, staleDevice, rivalImports, sharedSnapshots, commonDirectory)
	}},
}

// Faults are the scenarios that disturb every step of every call. They take several minutes.
var Faults = []Scenario{
	{Name: "killed", steps: func(s *site) { s.interruptAll("kill") }},
	{Name: "lost-replies", steps: func(s *site) { s.interruptAll("lost") }},
}

// each runs parts of a scenario. Each part must delete everything that it creates.
func (s *site) each(parts ...func(*site)) {
	for _, part := range parts {
		part(s)
		s.requireEmpty()
	}
}

func (h *host) free(volids ...string) {
	for _, volid := range volids {
		h.call("vdisk_free", volid)
	}
}

func allocation(s *site) {
	s.doing = "allocation"
	a := s.a
	all := []string{a.alloc(100), a.alloc(100), a.alloc(1000)}
	equal("names", all, "[fast:vm-100-disk-0 fast:vm-100-disk-1 fast:vm-1000-disk-0]")
	for _, name := range []string{"vm-100-cloudinit", "vm-100-fleece-0", "vm-100-state-before_update-2"} {
		all = append(all, a.call("vdisk_alloc", storage, 100, "raw", name, 4096)[0])
	}
	s.pstorage("create", storage+"/unrelated", "-s", "1M")
	equal("all disks", s.b.list(nil), slices.Sorted(slices.Values(all)))
	equal("disks of a guest", a.list(1000), all[2:3])
	s.pstorage("rm", storage+"/unrelated", "--yes")
	equal("size and format", a.call("volume_size_info", all[0], 30)[:2], []any{diskSize, "raw"})
	equal("path of an inactive disk", a.call("path", all[0]), "[/dev/pstorage/fast/vm-100-disk-0 100 images]")
	a.call("activate_volumes", all[:1])
	a.compare("/dev/pstorage/fast/vm-100-disk-0", make([]byte, diskSize))
	a.call("unmap_volume", all[0])
	equal("attachments", s.attached(all[0]), "[]")
	a.free(all...)
}

func refusals(s *site) {
	s.doing = "refusals"
	a := s.a
	volid, data := a.filled(100)
	a.refuses("already exists", "vdisk_alloc", storage, 100, "raw", "vm-100-disk-0", diskSize>>10)
	a.refuses("vm-100-*", "vdisk_alloc", storage, 100, "raw", "vm-101-disk-0", 4)
	a.refuses("vm-100-*", "vdisk_alloc", storage, 100, "raw", "vm-100-a@b", 4)
	a.refuses("unsupported format", "vdisk_alloc", storage, 100, "qcow2", nil, 4)
	a.refuses("must be a positive multiple", "vdisk_alloc", storage, 100, "raw", nil, 0)
	a.refuses("invalid disk name", "path", "fast:../vm-100-disk-0")
	a.refuses("does not exist", "activate_volumes", []string{"fast:vm-100-cloudinit"})
	a.refuses("does not exist", "volume_size_info", "fast:vm-100-cloudinit")
	a.refuses("has no snapshot", "activate_volumes", []string{volid}, "missing")
	a.refuses("has no snapshot", "volume_rollback_is_possible", volid, "missing")
	a.refuses("shrink", "volume_resize", volid, 4096, 0)
	a.refuses("linked clones", "vdisk_clone", volid, 101)

	release := a.hold(a.activate(volid))
	a.refuses("in use on this host", "vdisk_free", volid)
	s.b.refuses("in use", "vdisk_free", volid)
	a.verify(volid, data)
	release()

	s.b.shell(`sed -i s/^CLUSTER=/CLUSTER=other-/ "$PSTORAGE_ROOT/etc/pstorage/daemons.env"`)
	s.b.refuses("is set up for the pstorage cluster 'other-test'", "map_volume", volid)
	s.b.shell(`sed -i s/^CLUSTER=other-/CLUSTER=/ "$PSTORAGE_ROOT/etc/pstorage/daemons.env"`)
	equal("disks", a.list(nil), []string{volid})
	a.free(volid)
}

func resizing(s *site) {
	s.doing = "resizing"
	volid, data := s.a.filled(100)
	s.a.call("volume_resize", volid, 3<<20, 1)
	s.a.compare(s.a.call("path", volid)[0], padded(data, 3<<20))
	s.a.deactivate(volid)
	s.a.call("volume_resize", volid, 4<<20, 0)
	s.a.verify(volid, padded(data, 4<<20))
	s.a.free(volid)
}

func padded(data []byte, size int) []byte { return slices.Concat(data, make([]byte, size-len(data))) }

func renaming(s *site) {
	s.doing = "renaming"
	a := s.a
	volid, data := a.filled(100)
	existing := a.alloc(101)
	a.refuses("already exists", "rename_volume", volid, 101, "vm-101-disk-0")
	first := a.call("rename_volume", volid, 101)[0]
	equal("name", first, "fast:vm-101-disk-1")
	a.verify(first, data)

	// A repeated call must not mistake an earlier disk of the same name for its own.
	equal("reused name", a.alloc(100), volid)
	second := a.call("rename_volume", volid, 101)[0]
	equal("repeated rename", a.call("rename_volume", volid, 101)[0], second)
	a.refuses("does not exist", "rename_volume", "fast:vm-100-disk-7", 101, "vm-101-disk-0")
	a.free(existing, first, second)
}

func streams(s *site) {
	s.doing = "streams"
	a := s.a
	volid, old := a.filled(100)
	a.call("volume_snapshot", volid, "old")
	data := a.overwrite(a.activate(volid))
	equal("formats", a.call("volume_export_formats", volid, nil, nil, 0), "[raw+size]")
	equal("formats with snapshots", a.call("volume_import_formats", volid, nil, nil, 1), "[]")
	require(bytes.Equal(a.export(volid, nil), stream(data)), "the export differs from the disk")
	require(bytes.Equal(a.export(volid, "old"), stream(old)), "the export differs from the snapshot")
	equal("devices after the exports", a.mapped(), []string{volumeName(volid)})

	sparse := slices.Concat(make([]byte, 4<<20), data)
	a.refuses("already exists", "volume_import", importArguments(s.input(stream(sparse)), volid, 0)...)
	a.refuses("ends after", "volume_import", importArguments(s.input(stream(sparse)[:1<<20]), volid, 1)...)
	a.refuses("is longer", "volume_import", importArguments(s.input(append(stream(data), 0)), volid, 1)...)
	imported := a.call("volume_import", importArguments(s.input(stream(sparse)), volid, 1)...)[0]
	equal("disks", a.list(nil), []string{volid, imported})
	equal("allocated bytes", a.call("volume_size_info", imported)[2], 1<<20)
	a.verify(imported, sparse)

	// The stream of a file can end within its last sector.
	clear(data[diskSize-100:])
	template := a.call("volume_import", importArguments(s.input(stream(data)[:8+diskSize-100]), "fast:base-101-disk-0", 0)...)[0]
	clone := a.call("vdisk_clone", template, 102)[0]
	a.verify(clone, data)
	a.free(volid, imported, clone, template)
}

// storageStatus is an entry of PVE::Storage::storage_info.
type storageStatus struct{ Active, Total, Avail, Used, Shared int64 }

func (h *host) status() (status storageStatus, diagnostics string) {
	results, diagnostics, err := h.try("storage_info")
	must(err)
	var all map[string]storageStatus
	must(json.Unmarshal(results[0], &all))
	return all[storage], diagnostics
}

// activeStatus polls as pvestatd does, because a loaded machine can miss the plugin's deadline.
func (h *host) activeStatus() storageStatus {
	for attempt := 1; ; attempt++ {
		status, diagnostics := h.status()
		if status.Active == 1 {
			return status
		}
		require(attempt < 20, "the storage is inactive: %s", diagnostics)
	}
}

func space(s *site) {
	s.doing = "space"
	status := s.a.activeStatus()
	require(status.Avail > 0 && status.Total == status.Avail+status.Used, "implausible status %+v", status)
	s.pstorage("quota", storage, "1M")
	volid := s.a.alloc(100)
	status = s.a.activeStatus()
	equal("space with a quota", []int64{status.Total, status.Avail, status.Used}, []int{1 << 20, 1<<20 - diskSize, diskSize})
	s.a.refuses("quota", "vdisk_alloc", storage, 100, "raw", nil, diskSize>>10)
	s.a.free(volid)
}

// noPlace asks for more replicas than the cluster has chunk servers.
func noPlace(s *site) {
	s.doing = "no place"
	a := s.a
	huge := a.call("vdisk_alloc", storage, 100, "raw", nil, 1<<36)[0] // thin provisioning is allowed
	volid := a.alloc(100)
	a.call("volume_snapshot", volid, "s")
	s.pstorage("set-attr", storage, "replicas=2:2")
	a.refuses("needs 2 replicas", "vdisk_alloc", storage, 100, "raw", nil, diskSize>>10)
	a.refuses("needs 2 replicas", "vdisk_clone", volid, 101, "s")
	s.pstorage("set-attr", storage, "replicas=1")
	a.free(huge, volid)
}

// failedWriteback checks that a disk whose writes failed reports that, and can still be deleted.
func failedWriteback(s *site) {
	s.doing = "failed writeback"
	volid, _ := s.a.filled(100)
	s.a.shell("touch /run/writeback-failed")
	s.a.refuses("cannot flush", "deactivate_volumes", []string{volid})
	s.a.refuses("cannot flush", "vdisk_create_base", volid)
	s.a.free(volid)
	s.a.shell("rm /run/writeback-failed")
}

// silentCommand checks that the timeout also ends a command that has closed its output.
func silentCommand(s *site) {
	s.doing = "silent command"
	script := `print((run_program(0.1, qw(sh -c), 'exec sleep infinity >&- 2>&-'))[2])`
	output, _, err := s.a.run(nil, append(s.a.perl(), "-MPVE::Storage::Custom::PStorage::Process", "-e", script)...)
	must(err)
	equal("error", string(output), "sh did not answer within 0.1 s")
}

func snapshots(s *site) {
	s.doing = "snapshots"
	a := s.a
	volid, first := a.filled(100)
	release := a.hold(a.activate(volid))
	state := a.call("vdisk_alloc", storage, 100, "raw", "vm-100-state-first", diskSize>>10)[0]
	memory := a.overwrite(a.activate(state))
	a.call("volume_snapshot", volid, "first")
	a.deactivate(state)
	second := a.overwrite(a.activate(volid))
	a.call("volume_snapshot", volid, "second")
	a.overwrite(a.activate(volid))
	a.verify(volid, first, "first")
	require(a.tryWrite(a.activate(volid, "first"), second) != nil, "a snapshot is writable")
	require(strings.Contains(a.call("volume_snapshot_info", volid)[0], `"second"`), "a snapshot is not listed")
	release()

	a.call("volume_snapshot_rollback", volid, "first")
	equal("used bytes after a rollback", a.call("volume_size_info", volid)[2], diskSize)
	require(!strings.Contains(a.call("vdisk_list", storage, 100)[0], `"used":0`), "a disk is listed as empty after a rollback")
	a.verify(volid, first)
	a.verify(state, memory)
	a.call("volume_snapshot_rollback", volid, "second")
	a.call("volume_snapshot_delete", volid, "first", 0)
	a.verify(volid, second)
	equal("snapshots", s.snapshots(volid), "[second]")

	s.pstorage("snapshot", "create", volumeName(volid)+"@manual")
	a.refuses("already", "volume_snapshot", volid, "manual")
	equal("snapshots", s.snapshots(volid), "[second manual]")
	a.verify(volid, second, "second")
	a.free(volid, state)
}

// containerBackup follows vzdump, which deletes its snapshot without deactivating it.
func containerBackup(s *site) {
	s.doing = "container backup"
	volid, data := s.a.filled(100)
	for range 2 {
		s.a.call("volume_snapshot", volid, "vzdump")
		next := s.a.overwrite(s.a.activate(volid))
		s.a.verify(volid, data, "vzdump")
		s.b.verify(volid, data, "vzdump") // the second time, host b still maps the deleted snapshot
		s.a.call("volume_snapshot_delete", volid, "vzdump", 0)
		equal("devices", s.a.mapped(), []string{volumeName(volid)})
		data = next
	}
	s.b.deactivate(volid, "vzdump")
	s.a.free(volid)
}

func templates(s *site) {
	s.doing = "templates"
	a := s.a
	volid, data := a.filled(100)
	equal("a disk can be cloned", a.call("volume_has_feature", "clone", volid), "[null]")
	template := a.call("vdisk_create_base", volid)[0]
	equal("template", template, "fast:base-100-disk-0")
	equal("a template can be cloned", a.call("volume_has_feature", "clone", template), "[1]")
	extra := a.alloc(100)
	equal("next disk of the template", extra, "fast:vm-100-disk-1")

	s.pstorage("snapshot", "unprotect", volumeName(template)+"@__base__") // a restore or a failover leaves none
	s.pstorage("snapshot", "delete", "--yes", volumeName(template)+"@__base__")
	clone := a.call("vdisk_clone", template, 101)[0]
	equal("linked clone", a.call("parse_volname", clone), "[images vm-101-disk-0 101 base-100-disk-0 100 null raw]")
	s.b.verify(clone, data)
	s.b.call("volume_snapshot", clone, "new")
	s.b.overwrite(s.b.activate(clone))
	s.b.call("volume_snapshot_rollback", clone, "new")
	moved := s.b.call("rename_volume", clone, 102)[0]
	equal("linked clone after a rollback and a rename", a.list(102), "[fast:base-100-disk-0/vm-102-disk-0]")
	a.verify(moved, data)
	s.b.verify(template, data)
	s.pstorage("attach", volumeName(template), "--host", "a") // as older versions did
	for _, h := range []*host{a, s.b} {
		require(h.tryWrite(h.activate(template), s.random(diskSize)) != nil, "the template is writable on host %s", h.name)
		h.verify(template, data)
	}
	s.b.deactivate(template)

	nested := a.call("vdisk_create_base", moved)[0]
	a.call("volume_resize", nested, 2<<20, 0)
	larger := a.call("vdisk_clone", nested, 103)[0]
	equal("disks", a.list(nil), []string{template, nested, larger, extra})
	a.verify(larger, padded(data, 2<<20))
	a.free(larger, nested, template, extra)
}

// idleDisks follows clones and backups, after which Proxmox VE deactivates nothing.
func idleDisks(s *site) {
	s.doing = "idle disks"
	a := s.a
	template := a.call("vdisk_create_base", a.alloc(100))[0]
	stopped, data := a.filled(101)
	running, pending := a.alloc(102), a.alloc(103)
	a.call("volume_snapshot", stopped, "old")
	a.activate(template)
	a.activate(stopped, "old")
	a.activate(pending)
	release := a.hold(a.activate(running))
	// The host's first process stands for a task that has not opened its disk yet.
	a.shell(`cd /run/pstorage/proxmox/active/*; echo "1 $(cut -d ' ' -f 22 /proc/1/stat) 0" >>vm-103-disk-0; touch -d '1 minute ago' *`)
	a.status()
	must(eventually.Poll(s.ctx, 100*time.Millisecond, func() error {
		if left := a.shell(`ls /run/pstorage/proxmox/active/* | xargs`); left != "vm-102-disk-0 vm-103-disk-0" {
			return fmt.Errorf("active disks: %s", left)
		}
		return nil
	}))
	a.shell(`flock /run/pstorage/proxmox/*.idle true`)
	equal("devices", a.mapped(), "[fast/vm-102-disk-0 fast/vm-103-disk-0]")
	equal("attachments of the template", s.attached(template), "[]")
	release()
	a.verify(stopped, data)
	a.free(template, stopped, running, pending)
}

// snapshotClone deletes the snapshot and the disk from which a linked clone reads.
func snapshotClone(s *site) {
	s.doing = "clone of a snapshot"
	volid, data := s.a.filled(100)
	s.a.call("volume_snapshot", volid, "origin")
	s.a.overwrite(s.a.activate(volid))
	clone := s.a.call("vdisk_clone", volid, 101, "origin")[0]
	s.a.call("volume_snapshot_delete", volid, "origin", 0)
	s.a.free(volid)
	equal("disks", s.a.list(nil), "[fast:vm-101-disk-0]")
	s.a.verify(clone, data)
	require(s.pending() > 0, "the clone's origin is not pending deletion")
	s.a.free(clone)
	for s.pending() > 0 {
		must(retry.Sleep(s.ctx, 200*time.Millisecond))
	}
}
