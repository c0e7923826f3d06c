package csi

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/admin/csi/datapath"
)

func TestAFileSystemThatWasUnmountedWhileFrozenIsReleased(t *testing.T) {
	needDevices(t, "fsfreeze")
	onEachFileSystem(t, func(_ *testing.T, _ *site, c *claim) {
		for i, next := range []func() error{c.unstage, c.stage} {
			check(c.put(c.path, uint64(i)))
			ok(datapath.Run("fsfreeze", "--freeze", c.path))
			check(c.unbind(c.path))
			check(unmount(c.staging))
			check(next())
			c.start().want(uint64(i))
		}
	})
}

// A restarted kubelet stages and publishes the volumes of running pods again.
func TestAPodsFreezeNeitherBlocksPublishingNorEnds(t *testing.T) {
	needDevices(t, "fsfreeze")
	onEachFileSystem(t, func(t *testing.T, s *site, c *claim) {
		ok(datapath.Run("fsfreeze", "--freeze", c.path))
		defer time.AfterFunc(patience, func() { thaw(c.path) }).Stop() // a blocked write cannot be killed
		check(s.expand(c.id, 400*mib))
		check(c.start().bind(c.path+"-2", false))
		if _, err := datapath.Run("fsfreeze", "--unfreeze", c.path); err != nil {
			t.Errorf("the file system is no longer frozen: %v", err)
		}
	})
}

func TestMountsThatAPodLeftInAVolumeDoNotPinIt(t *testing.T) {
	onEachFileSystem(t, func(t *testing.T, _ *site, c *claim) {
		check(unix.Mount("", c.staging, "", unix.MS_SHARED, ""))
		other := c.path + "-2"
		check(c.bind(other, false))
		check(c.put(other, 1))
		check(os.Mkdir(other+"/inner", 0o700))
		check(unix.Mount("tmpfs", other+"/inner", "tmpfs", 0, ""))
		check(c.unbind(other))
		if ok(mountAt(c.staging+"/inner")) == nil {
			t.Error("the unmount has propagated to other users of the mount")
		}
		check(c.unbind(c.path))
		check(c.unstage())
		c.start().want(1)
	})
}
