package proxmox

import (
	"os"
	"time"

	"pstorage/internal/retry"
	"pstorage/itest/harness/cluster"
)

// stall begins a call and holds it up before a command, until after its storage lock has expired.
// The returned function resumes the call, which must then fail with a reason.
func (h *host) stall(command, function string, args ...any) (refuses func(reason string)) {
	h.fault = "stall:" + command
	h.send(function, args)
	h.fault = ""
	marker := h.path("steps.stalled")
	for _, err := os.Stat(marker); err != nil; _, err = os.Stat(marker) {
		must(retry.Sleep(h.ctx, 20*time.Millisecond))
	}
	must(os.RemoveAll(h.path("shared", "priv", "lock")))
	return func(reason string) {
		must(os.Remove(marker))
		_, diagnostics, err := h.receive(function, args)
		require(err != nil, "the stalled %s succeeded", function)
		requireReason(diagnostics, reason)
	}
}

// stalledStart recovers a guest on another node before the first node has attached its disk.
func stalledStart(s *site) {
	s.doing = "stalled start"
	volid := s.a.alloc(100)
	refuses := s.a.stall("attach", "map_volume", volid)
	s.assign(100, s.b)
	device := s.b.activate(volid)
	data := s.b.overwrite(device)
	refuses("guest 100 is no longer on this node")
	equal("attachments", s.attached(volid), "[b]")
	equal("devices", s.a.mapped(), "[]")
	s.b.compare(device, data)
	s.b.free(volid)
}

// lostQuorum checks that a node without a quorum keeps its active disks, but gets no others.
func lostQuorum(s *site) {
	s.doing = "lost quorum"
	active, data := s.a.filled(100)
	inactive := s.a.alloc(100)
	link := s.path("shared", "local")
	must(os.Rename(link, link+".writable"))
	must(os.WriteFile(link, nil, 0o444))
	s.a.verify(active, data)
	s.a.refuses("no Proxmox VE quorum", "map_volume", inactive)
	equal("attachments", s.attached(inactive), "[]")
	must(os.Rename(link+".writable", link))
	s.a.free(active, inactive)
}

// stalledDeletion resumes a deletion after another node has reused the disk's name.
func stalledDeletion(s *site) {
	s.doing = "stalled deletion"
	volid := s.a.alloc(100)
	refuses := s.a.stall("rm", "vdisk_free", volid)
	s.b.free(volid)
	equal("reused name", s.b.alloc(100), volid)
	refuses("does not have the UUID")
	equal("disks", s.b.list(100), []string{volid})
	s.b.free(volid)
}

// staleDevice activates a disk on a node that still maps a deleted disk of the same name.
func staleDevice(s *site) {
	s.doing = "stale device"
	volid, old := s.a.filled(100)
	s.assign(100, s.b)
	s.b.free(volid)
	_, data := s.b.filled(100)
	require(s.a.tryWrite("/dev/pstorage/"+volumeName(volid), old) != nil, "the stale device is writable")
	s.a.verify(volid, data)
	s.a.deactivate(volid)
	s.b.free(volid)
}

// rivalImports checks that an import neither deletes a disk with a similar name, nor returns the
// incomplete volume of another import.
func rivalImports(s *site) {
	s.doing = "rival imports"
	volid, data := storage+":vm-100-disk-0", s.random(diskSize)
	similar := s.a.call("vdisk_alloc", storage, 100, "raw", "vm-100-disk-0-partial", 4)[0]
	arguments := importArguments(s.input(stream(data)), volid, 0)
	refuses := s.a.stall("rename", "volume_import", arguments...)
	reached, _, _, err := s.b.disturbed(operation{function: "volume_import", args: arguments}, "kill:create")
	require(reached && err != nil, "the second import survived")
	refuses("-partial")
	s.a.call("volume_import", arguments...)
	equal("disks", s.a.list(100), []string{volid, similar})
	s.a.verify(volid, data)
	s.a.free(volid, similar)
}

// sharedSnapshots lets two guests that share a disk choose the same name for a snapshot.
func sharedSnapshots(s *site) {
	s.doing = "snapshots of a shared disk"
	volid, data := s.a.filled(100)
	s.pstorage("set-attr", volumeName(volid), "multi-attach=on")
	s.a.call("volume_snapshot", volid, "upgrade")
	s.a.overwrite(s.a.activate(volid))
	s.b.refuses("already has a snapshot 'upgrade'", "volume_snapshot", volid, "upgrade")
	s.a.verify(volid, data, "upgrade")
	s.a.free(volid)
}

func commonDirectory(s *site) {
	s.doing = "common directory"
	diagnostics, err := s.probeStorage("second", storage)
	require(err != nil, "two storages have the same directory")
	requireReason(diagnostics, "is in use by the storage 'fast'")

	s.pstorage("mkdir", "foreign")
	s.pstorage("create", "foreign/vm-100-disk-0", "-s", "1M")
	diagnostics, err = s.probeStorage("second", "foreign")
	must(err)
	requireReason(diagnostics, "already contains disks")
}

// probeStorage tries to add another storage, and removes it again.
func (s *site) probeStorage(id, directory string) (diagnostics string, err error) {
	if s.Source != "" {
		_, diagnostics, err = s.a.tryPvesm(nil, "add", "pstorage", id, "--pstorage-cluster", cluster.Name, "--pstorage-directory", directory)
		if err == nil {
			s.a.pvesm("remove", id)
		}
		return diagnostics, err
	}
	first := map[string]string{"pstorage-cluster": cluster.Name}
	s.writeJSON("storage.json", map[string]any{storage: first, id: map[string]string{"pstorage-cluster": cluster.Name, "pstorage-directory": directory}})
	defer s.writeJSON("storage.json", map[string]any{storage: first})
	_, diagnostics, err = s.a.try("add_storage", id)
	return diagnostics, err
}
