package proxmox

import (
	"bytes"
	"encoding/json"
	"strings"
)

// Commands is the scenario for pvesm, which requires the modules of Proxmox VE.
var Commands = Scenario{Name: "pvesm", steps: func(s *site) { s.each(commands, linkedCloneGuard) }}

func commands(s *site) {
	s.doing = "pvesm"
	a := s.a
	equal("shared", a.activeStatus().Shared, 1)
	_, diagnostics, _ := a.tryPvesm(nil, "add", "pstorage", "wrong", "--pstorage-cluster", "other")
	requireReason(diagnostics, "not 'other'")
	a.pvesm("add", "pstorage", "slow", "--pstorage-cluster", "test", "--pstorage-directory", "proxmox/slow", "--content", "images")
	a.pvesm("set", "slow", "--content", "images,rootdir")
	require(strings.Contains(a.pvesm("status", "--storage", "slow"), " active "), "the storage is not active")

	volid := "fast:vm-100-disk-0"
	a.pvesm("alloc", storage, "100", "", "528")
	a.call("activate_volumes", []string{volid})
	data := a.overwrite(a.pvesm("path", volid))
	require(strings.Contains(s.b.pvesm("list", storage), volid), "the disk is not listed")
	moveBetweenStorages(s, volid, data)
	a.pvesm("free", volid)
	a.pvesm("remove", "slow")
}

// moveBetweenStorages copies a disk to a directory storage, and from there to another storage of
// the plugin, with the commands that an offline migration runs.
func moveBetweenStorages(s *site, volid string, data []byte) {
	for _, target := range []string{"local:100/vm-100-disk-0.raw", "slow:vm-100-disk-0"} {
		exported, _, err := s.a.tryPvesm(nil, "export", volid, "raw+size", "-", "--with-snapshots", "0")
		must(err)
		require(bytes.Equal(exported, stream(data)), "the export of %s differs from the disk", volid)
		_, _, err = s.a.tryPvesm(exported, "import", target, "raw+size", "-", "--with-snapshots", "0")
		must(err)
		volid = target
	}
	s.b.verify(volid, data)
	s.b.pvesm("free", volid)
}

func linkedCloneGuard(s *site) {
	s.doing = "deleting a template"
	template := s.a.call("vdisk_create_base", s.a.alloc(100))[0]
	clone := s.a.call("vdisk_clone", template, 101)[0]
	s.a.refuses("still in use by linked clones", "vdisk_free", template)
	if strings.Contains(s.a.shell("cat $PVE_SOURCE/lib/PVE/Storage.pm"), "sub qemu_blockdev_options") {
		var options struct{ Driver, Filename string }
		must(json.Unmarshal([]byte(s.a.call("qemu_blockdev_options", clone, "10.0", map[string]any{})[0]), &options))
		equal("QEMU options", options, "{host_device /dev/pstorage/fast/vm-101-disk-0}")
	}
	s.a.free(clone, template)
}
