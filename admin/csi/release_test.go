package csi

import (
	"testing"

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
