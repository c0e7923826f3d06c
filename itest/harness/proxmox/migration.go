package proxmox

import (
	"syscall"
	"time"
)

// liveMigration activates a disk on the target while the guest still runs on the source.
func liveMigration(s *site) {
	s.doing = "live migration"
	source, target := s.a, s.b
	volid, data := source.filled(100)
	device := source.activate(volid)
	stop := source.hold(device)
	for range 2 {
		target.verify(volid, data)
		stopTarget := target.hold(device)
		source.activate(volid) // must not fence the target
		equal("attachments", s.attached(volid), "[a b]")
		target.compare(device, source.overwrite(device))
		s.assign(100, target)
		data = target.overwrite(device)
		stop()
		source.deactivate(volid)
		target.compare(device, data)
		equal("attachments", s.attached(volid), []string{target.name})
		source, target, stop = target, source, stopTarget
	}
	stop()
	source.free(volid)
}

// leftovers moves a stopped guest, which Proxmox VE does without deactivating its disks.
func leftovers(s *site) {
	s.doing = "offline migration"
	volid, data := s.a.filled(100)
	s.a.call("volume_snapshot", volid, "old")
	s.assign(100, s.b)
	s.b.verify(volid, data)
	equal("attachments", s.attached(volid), "[b]")
	s.b.overwrite(s.b.activate(volid))

	s.assign(100, s.a)
	s.a.call("volume_snapshot_rollback", volid, "old")
	s.a.verify(volid, data)

	s.assign(100, s.b)
	s.b.free(volid)
	s.a.deactivate(volid)
}

func sharedDisk(s *site) {
	s.doing = "shared disk"
	volid := s.a.alloc(100)
	s.pstorage("set-attr", volumeName(volid), "multi-attach=on")
	device := s.b.activate(volid)
	s.a.activate(volid)
	s.a.compare(device, s.b.overwrite(device))
	s.b.deactivate(volid)
	s.a.free(volid)
}

// deadHost follows the HA manager, which starts a guest elsewhere without deactivating its disks.
func deadHost(s *site) {
	s.doing = "dead host"
	volid, data := s.a.filled(100)
	unowned := s.a.call("vdisk_alloc", storage, 999, "raw", nil, diskSize>>10)[0]
	s.a.activate(unowned)
	s.a.powerOff()
	s.b.activate(unowned)
	equal("attachments of a disk without a guest", s.attached(unowned), "[b]")
	s.b.free(unowned)
	s.b.activate(volid)
	equal("attachments while the silent host owns the guest", s.attached(volid), "[a b]")
	s.assign(100, s.b)
	s.b.verify(volid, data)
	equal("attachments", s.attached(volid), "[b]")
	data = s.b.overwrite(s.b.activate(volid))
	s.a.boot()
	s.a.verify(volid, data) // the guest migrates back
	s.assign(100, s.a)
	s.b.deactivate(volid)
	s.a.free(volid)
}

// frozenHost wakes a host up after its guest was started elsewhere.
func frozenHost(s *site) {
	s.doing = "frozen host"
	volid, data := s.a.filled(100)
	device := s.a.activate(volid)
	s.a.signalFrontEnd("STOP")
	lateData, lateWrite := s.random(diskSize), make(chan error, 1)
	go func() { lateWrite <- s.a.tryWrite(device, lateData) }()
	s.assign(100, s.b)
	s.b.verify(volid, data)
	data = s.b.overwrite(device)
	s.b.deactivate(volid)
	s.a.signalFrontEnd("CONT")
	require(<-lateWrite != nil, "the write of a fenced host succeeded")
	s.assign(100, s.a)
	s.a.verify(volid, data)
	s.a.free(volid)
}

// statusLimit is how long status may take when the cluster does not answer.
const statusLimit = 2 * time.Second

func clusterDown(s *site) {
	s.doing = "cluster down"
	must(s.cluster.MDS[0].Pause())
	began := time.Now()
	s.a.fault = "deadline"
	status, diagnostics := s.a.status()
	s.a.fault = ""
	took := time.Since(began)
	must(s.cluster.MDS[0].Signal(syscall.SIGCONT))
	equal("active", status.Active, 0)
	requireReason(diagnostics, "storage 'fast': ")
	// Only the trial checks the time, because it depends on the machine's load.
	require(s.Source == "" || took <= statusLimit, "status took %v", took)
	s.a.activeStatus()
}
