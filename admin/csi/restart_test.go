package csi

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"

	"pstorage/admin/csi/datapath"
	"pstorage/admin/views"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
)

// The kubelet binds subpaths and raw volumes elsewhere, and publishes again when it restarts.
func TestASinglePodVolumeCanBePublishedToItsPodAgain(t *testing.T) {
	needDevices(t)
	s := newSite(t, 1)
	c := s.worker("a", s.NewClient(nil)).claim(s.create("v", mib, nil), rawBlock(spec.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER)).start()
	check(os.WriteFile(c.path+"-2", nil, 0o600))
	check(bind(c.path, c.path+"-2", false))
	c.start()
	wantStatus(t, c.bind(c.path+"-3", false), codes.FailedPrecondition, "still in use")
}

func TestAViewFromAnEarlierContainerIsRemoved(t *testing.T) {
	long(t)
	needDevices(t, "unshare", "sh", "mount")
	t.Run("alone", removeEarlierView) // its namespace would briefly hold the mounts of parallel tests
}

func removeEarlierView(t *testing.T) {
	s := newSite(t, 1)
	c := s.worker("a", s.NewClient(nil)).claim(s.create("v", mib, nil), rawBlock(singleWriter)).start()
	device := ok(c.config.DataPath.Device(c.ctx, c.id)).Path
	view := ok(datapath.Run("unshare", "-m", "sh", "-c", `mount --rbind /dev /dev && losetup --find --show --read-only "$0"`, device))
	if found := findView(device); found != view {
		t.Errorf("the view is %q, want %q", found, view)
		ok(datapath.Run("losetup", "--detach", view))
	}
	c.stop()
}

func TestAVolumeIsUnstagedWhileFrozenAndCopiedToAnotherNamespace(t *testing.T) {
	needDevices(t, "fsfreeze", "cat")
	onEachFileSystem(t, func(t *testing.T, _ *site, c *claim) {
		ok(datapath.Run("fsfreeze", "--freeze", c.path))
		check(c.unbind(c.path))
		check(c.start().put(c.path, 1)) // the next pod on this node can write
		agent := exec.Command("cat")
		agent.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
		input := ok(agent.StdinPipe())
		check(agent.Start())
		defer func() { check(errors.Join(input.Close(), agent.Wait())) }()
		ok(datapath.Run("fsfreeze", "--freeze", c.path))
		check(c.unbind(c.path))
		check(c.unstage())
		c.start().want(1)
		c.stop()
	})
}

func TestAHostWhoseDataPathMayRunIsNotReplaced(t *testing.T) {
	const running, lost = 0, 1
	for name, c := range map[string]struct {
		dataPaths                    map[string]int64 // since when each is silent
		newLeader, devices, replaced bool
	}{
		"stopped":                 {replaced: true},
		"unknown to a new leader": {newLeader: true},
		"running":                 {dataPaths: map[string]int64{"old": running}},
		"lost with its node":      {dataPaths: map[string]int64{"old": lost}, replaced: true},
		"lost beside the driver":  {dataPaths: map[string]int64{"old": lost}, devices: true},
		"lost before an election": {devices: true},
		"lost and succeeded":      {dataPaths: map[string]int64{"old": lost, "new": running}, devices: true, replaced: true},
	} {
		list := &metapb.ListDaemonsReply{Complete: !c.newLeader, Daemons: []*metapb.Daemon{{Kind: daemons.CSIDriver, Name: "a@new", FoundDevices: c.devices}}}
		for host, silent := range c.dataPaths {
			list.Daemons = append(list.Daemons, &metapb.Daemon{Kind: daemons.CSIDataPath, Name: "path@" + host, SilentUnix: silent})
		}
		if got := newNodeHosts(list).isReplaced(views.Attachment{Host: "a", HostID: "old"}); got != c.replaced {
			t.Errorf("%s: replaced is %v", name, got)
		}
	}
}
