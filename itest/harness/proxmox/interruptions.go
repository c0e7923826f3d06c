package proxmox

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// operation is a call that is to be interrupted and repeated.
type operation struct {
	function string
	args     []any
	verify   func(results []string) // checks the outcome of the repeated call
	finished string                 // if set, the error of repeating a call that did finish
}

// operations prepare one call each, for a guest that does not exist yet.
var operations = []func(h *host, vmid int) operation{
	prepareAlloc, prepareUnnamedAlloc, prepareActivate, prepareDeactivate, prepareSnapshot, prepareRollback, prepareSnapshotDelete,
	prepareResize, prepareTemplate, prepareClone, prepareRename, prepareImport, prepareFree,
}

// interruptAll disturbs each operation after each of its steps. The kinds of fault are those of
// files/tools/pstorage.
func (s *site) interruptAll(kind string) {
	for _, prepare := range operations {
		step := 1
		for s.a.interrupt(prepare, kind, strconv.Itoa(step)) {
			step++
		}
		require(step > 1, "the call changed nothing")
	}
}

// recovery disturbs the calls that are not idempotent by nature, each at its decisive step.
func recovery(s *site) {
	for _, c := range []struct {
		prepare       func(*host, int) operation
		kind, command string
	}{
		{prepareAlloc, "kill", "create"},
		{prepareClone, "kill", "clone"},
		{prepareClone, "lost", "clone"},
		{prepareTemplate, "kill", "rename"},
		{prepareRename, "kill", "rename"},
		{prepareRename, "lost", "rename"},
		{prepareImport, "kill", "attach"},
	} {
		require(s.a.interrupt(c.prepare, c.kind, c.command), "the call did not run the command")
	}
}

// orphans kills calls that are never repeated on the same host. That host must delete their disks,
// except those that the other host has begun to use.
func orphans(s *site) {
	kill := func(prepare func(*host, int) operation, vmid int, command string) operation {
		op := prepare(s.a, vmid)
		reached, _, _, err := s.a.disturbed(op, "kill:"+command)
		require(reached && err != nil, "the call survived")
		must(os.RemoveAll(s.a.path("shared", "priv", "lock")))
		return op
	}
	kill(prepareUnnamedAlloc, 100, "create")
	for attempt := 1; s.volumeCount() > 0; attempt++ {
		require(attempt <= 20, "status does not delete the orphan")
		s.a.status()
	}

	kill(prepareImport, 110, "attach")
	equal("disks", s.a.list(110), "[]")
	equal("volumes", s.volumeCount(), 0)

	repeated := kill(prepareAlloc, 120, "create")
	adopted := s.b.call(repeated.function, repeated.args...)
	equal("disks", s.a.list(120), adopted)

	kill(prepareUnnamedAlloc, 130, "create")
	used := s.b.list(130)[0]
	data := s.b.overwrite(s.b.activate(used))
	equal("disks", s.a.list(130), []string{used})
	s.b.verify(used, data)
}

// disturbed makes a call with a fault, and reports whether the call reached the faulty step.
func (h *host) disturbed(op operation, fault string) (reached bool, results []string, diagnostics string, err error) {
	log := h.path("steps")
	must(os.WriteFile(log, nil, 0o644))
	h.fault = fault
	raw, diagnostics, err := h.try(op.function, op.args...)
	h.fault = ""
	return os.Remove(log+".reached") == nil, texts(raw), diagnostics, err
}

// interrupt disturbs a call after a step and repeats it. It returns false if there is no such step.
func (h *host) interrupt(prepare func(*host, int) operation, kind, step string) bool {
	h.lastGuest += 10
	op := prepare(h, h.lastGuest)
	h.doing = fmt.Sprintf("%s with fault %s:%s", op.function, kind, step)
	before := h.volumeCount()
	reached, results, diagnostics, err := h.disturbed(op, kind+":"+step)
	if !reached {
		must(err)
		return false
	}
	switch {
	case kind == "kill":
		require(err != nil, "the call survived")
		must(os.RemoveAll(h.path("shared", "priv", "lock"))) // pmxcfs lets the lock expire
	case err == nil: // the plugin found out that the step had taken effect
		op.verify(results)
		return true
	default:
		requireReason(diagnostics, "the reply was lost")
		require(h.volumeCount() <= before, "the failed call left a volume")
	}
	raw, diagnostics, err := h.try(op.function, op.args...)
	if op.finished == "" || !strings.Contains(diagnostics, op.finished) {
		must(err)
		equal("warnings", diagnostics, "")
	}
	op.verify(texts(raw))
	return true
}

func (s *site) volumeCount() int { return len(query[[]struct{}](s, "ls", storage)) }

// finish checks that a guest has only the given disk and that it has the given contents.
func (h *host) finish(vmid int, volid string, want []byte) {
	equal("disks", h.list(vmid), []string{volid})
	h.verify(volid, want)
}

func prepareAlloc(h *host, vmid int) operation {
	return operation{function: "vdisk_alloc", args: []any{storage, vmid, "raw", fmt.Sprintf("vm-%d-cloudinit", vmid), 4},
		verify: func(results []string) { h.finish(vmid, results[0], make([]byte, 4096)) }}
}

func prepareUnnamedAlloc(h *host, vmid int) operation {
	return operation{function: "vdisk_alloc", args: []any{storage, vmid, "raw", nil, diskSize >> 10},
		verify: func(results []string) { h.finish(vmid, results[0], make([]byte, diskSize)) }}
}

// prepareActivate leaves the disk active on the other host, which has to be fenced.
func prepareActivate(h *host, vmid int) operation {
	volid, data := h.b.filled(vmid)
	h.assign(vmid, h)
	return operation{function: "map_volume", args: []any{volid}, verify: func(results []string) {
		h.compare(results[0], data)
		equal("attachments", h.attached(volid), []string{h.name})
	}}
}

func prepareDeactivate(h *host, vmid int) operation {
	volid, data := h.filled(vmid)
	return operation{function: "unmap_volume", args: []any{volid}, verify: func([]string) {
		equal("attachments", h.attached(volid), "[]")
		h.shell("! test -L /dev/pstorage/" + volumeName(volid))
		h.verify(volid, data)
	}}
}

// prepareSnapshot leaves an outdated snapshot of the same name, as an interrupted call does.
func prepareSnapshot(h *host, vmid int) operation {
	volid := h.alloc(vmid)
	h.call("volume_snapshot", volid, "new")
	data := h.overwrite(h.activate(volid))
	return operation{function: "volume_snapshot", args: []any{volid, "new"}, verify: func([]string) {
		equal("snapshots", h.snapshots(volid), "[new]")
		h.verify(volid, data, "new")
	}}
}

func prepareRollback(h *host, vmid int) operation {
	volid, data := h.filled(vmid)
	h.pstorage("snapshot", "create", volumeName(volid)+"@old")
	h.overwrite("/dev/pstorage/" + volumeName(volid))
	return operation{function: "volume_snapshot_rollback", args: []any{volid, "old"}, verify: func([]string) { h.verify(volid, data) }}
}

func prepareSnapshotDelete(h *host, vmid int) operation {
	volid, data := h.filled(vmid)
	h.pstorage("snapshot", "create", volumeName(volid)+"@old")
	device := h.activate(volid, "old")
	return operation{function: "volume_snapshot_delete", args: []any{volid, "old", 0}, verify: func([]string) {
		equal("snapshots", h.snapshots(volid), "[]")
		h.shell("! test -L " + device)
		h.compare(strings.TrimSuffix(device, "@old"), data)
	}}
}

func prepareResize(h *host, vmid int) operation {
	volid, data := h.filled(vmid)
	return operation{function: "volume_resize", args: []any{volid, 1 << 20, 1},
		verify: func([]string) { h.compare("/dev/pstorage/"+volumeName(volid), padded(data, 1<<20)) }}
}

func prepareTemplate(h *host, vmid int) operation {
	volid, data := h.filled(vmid)
	return operation{function: "vdisk_create_base", args: []any{volid}, verify: func(results []string) {
		equal("disks", h.list(vmid), results)
		h.verify(h.call("vdisk_clone", results[0], vmid+1)[0], data)
	}}
}

func prepareClone(h *host, vmid int) operation {
	volid, data := h.filled(vmid)
	template := h.call("vdisk_create_base", volid)[0]
	return operation{function: "vdisk_clone", args: []any{template, vmid + 1}, verify: func(results []string) { h.finish(vmid+1, results[0], data) }}
}

func prepareRename(h *host, vmid int) operation {
	volid, data := h.filled(vmid)
	return operation{function: "rename_volume", args: []any{volid, vmid + 1}, verify: func(results []string) { h.finish(vmid+1, results[0], data) }}
}

// prepareImport accepts a refusal to overwrite the disk, provided that the disk is complete.
func prepareImport(h *host, vmid int) operation {
	volid, data := fmt.Sprintf("%s:vm-%d-disk-0", storage, vmid), h.random(diskSize)
	return operation{function: "volume_import", args: importArguments(h.input(stream(data)), volid, 0), finished: "disk-0' already exists",
		verify: func([]string) { h.finish(vmid, volid, data) }}
}

func prepareFree(h *host, vmid int) operation {
	template := h.call("vdisk_create_base", h.alloc(vmid))[0]
	device := h.activate(template)
	return operation{function: "vdisk_free", args: []any{template}, verify: func([]string) {
		equal("disks", h.list(vmid), "[]")
		h.shell("! test -L " + device)
	}}
}
