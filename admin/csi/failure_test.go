package csi

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"

	"pstorage/admin/csi/datapath"
)

// shutDown stops ext4 or XFS without flushing its journal.
func shutDown(path string) {
	const request, noLogFlush = 0x8004587d, 2
	f := ok(os.Open(path))
	defer f.Close()
	check(unix.IoctlSetPointerInt(int(f.Fd()), request, noLogFlush))
}

func TestAFailedFileSystemIsRecoveredOrRefused(t *testing.T) {
	for name, fault := range map[string]struct {
		fileSystem *fileSystem
		inject     func(*claim)
	}{
		"ext4 shutdown": {ext4, func(c *claim) { shutDown(c.path) }},
		"xfs shutdown":  {xfs, func(c *claim) { shutDown(c.path) }},
		"ext4 error": {ext4, func(c *claim) {
			device := filepath.Base(ok(c.config.DataPath.Device(c.ctx, c.id)).Path)
			check(os.WriteFile("/sys/fs/ext4/"+device+"/trigger_fs_error", []byte("test"), 0))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			long(t)
			needDevices(t, "mkfs.xfs")
			s := newSite(t, 1)
			c := s.worker("a", s.NewClient(nil)).claim(s.create("v", fault.fileSystem.minimumSize, nil), mounted(fault.fileSystem.name, singleWriter)).start()
			check(c.put(c.path, 1))
			if fault.inject(c); c.health() != "FileSystemFailed" {
				t.Errorf("problems: %q", c.health())
			}
			wantStatus(t, c.bind(c.path+"-2", false), codes.FailedPrecondition, "after an error); stop the containers that use it")
			check(c.unbind(c.path))
			check(c.bind(c.path, false)) // a kubelet does not stage it again
			c.want(1)
			if check(c.put(c.path, 2)); c.health() != "" {
				t.Errorf("problems after the recovery: %q", c.health())
			}
		})
	}
}

func TestAFileSystemThatIsReadOnlyByRequestHasNotFailed(t *testing.T) {
	long(t)
	needDevices(t)
	s := newSite(t, 1)
	c := s.worker("a", s.NewClient(nil)).claim(s.create("v", ext4.minimumSize, nil), mounted("ext4", singleWriter, "noatime,ro")).start()
	if check(c.bind(c.path+"-2", false)); c.health() != "" {
		t.Errorf("problems: %q", c.health())
	}
}

func TestAFailedGrowthIsReportedUntilOneSucceeds(t *testing.T) {
	long(t)
	needDevices(t, "mkfs.xfs", "false")
	s := newSite(t, 1)
	c := s.worker("a", s.NewClient(nil)).claim(s.create("v", xfs.minimumSize, nil), mounted("xfs", singleWriter)).start()
	check(c.unbind(c.path))
	check(s.expand(c.id, 2*xfs.minimumSize))
	c.config.run = func(string, ...string) (string, error) { return datapath.Run("false") }
	c.restart()
	c.start()
	c.config.run = nil
	if c.restart(); c.health() != "FileSystemNotGrown" {
		t.Errorf("problems: %q", c.health())
	}
	check(c.unbind(c.path))
	if c.start(); c.health() != "" || c.total() <= xfs.minimumSize {
		t.Errorf("the file system has %d bytes; problems: %q", c.total(), c.health())
	}
}
