package csi

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"

	"pstorage/admin"
	"pstorage/admin/csi/datapath"
	"pstorage/admin/views"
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

func TestAHostWhoseDataPathRunsIsNotReplaced(t *testing.T) {
	nodes := nodeHosts{drivers: map[string][]admin.Host{"a": {{ID: "new"}}}}
	for _, runs := range []bool{false, true} {
		nodes.dataPaths = map[string]bool{"old": runs}
		if replaced := nodes.isReplaced(views.Attachment{Host: "a", HostID: "old"}); replaced == runs {
			t.Errorf("the data path runs: %v; replaced: %v", runs, replaced)
		}
	}
}
