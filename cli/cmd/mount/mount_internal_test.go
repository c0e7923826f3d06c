package mount

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/host"
)

func TestMountOptionsAreThoseOfFstab(t *testing.T) {
	const usual = unix.MS_NOSUID | unix.MS_NODEV
	for text, want := range map[string]struct {
		flags   uintptr
		noSpace time.Duration // -1: not set
		cache   daemon.CacheOptions
	}{
		"rw,nosuid,nodev":                       {usual, -1, daemon.CacheOptions{}},
		"defaults,_netdev,x-systemd.automount,": {usual, -1, daemon.CacheOptions{}},
		"ro,noexec,suid,dev":                    {unix.MS_RDONLY | unix.MS_NOEXEC, -1, daemon.CacheOptions{}},
		"allow_other,lazytime,dirsync":          {usual | unix.MS_LAZYTIME | unix.MS_DIRSYNC, -1, daemon.CacheOptions{}},
		"remount,ro,user_id=0,group_id=0,default_permissions,max_read=1048576": {usual | unix.MS_RDONLY, -1, daemon.CacheOptions{}},
		"ro,rw,fail-on-nospace": {usual, 0, daemon.CacheOptions{}},
		"fail-on-nospace=5m":    {usual, 5 * time.Minute, daemon.CacheOptions{}},
		"cache=/mnt/ssd/pstorage-cache-for-cluster-pcs1,cachesize=64000,cachechksum=n": {usual, -1,
			daemon.CacheOptions{Path: "/mnt/ssd/pstorage-cache-for-cluster-pcs1", Megabytes: "64000", NoChecksums: true}},
	} {
		o := mountOptions{flags: usual}
		if err := o.parse(text); err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		noSpace := time.Duration(-1)
		if o.noSpace != nil {
			noSpace = *o.noSpace
		}
		if o.flags != want.flags || noSpace != want.noSpace || o.cache != want.cache {
			t.Errorf("%s: %#x %v %+v, want %+v", text, o.flags, noSpace, o.cache, want)
		}
	}
	for _, text := range []string{"colour=red", "ro=1", "fail-on-nospace=soon", "fail-on-nospace=-1s", "cache", "cachesize=", "cachechksum=no"} {
		if err := (&mountOptions{}).parse(text); cmdutil.ExitCode(err) != cmdutil.ExitUsage {
			t.Errorf("%s: %v", text, err)
		}
	}
}

const mountTable = `22 1 254:0 / / rw,relatime shared:1 - ext4 /dev/root rw
69 22 0:41 / /pstorage/pcs1 rw,nosuid,nodev,relatime - fuse.pstorage pstorage://pcs1 rw,user_id=0
70 22 0:41 /private/101 /srv/a\040disk rw,relatime master:3 - fuse.pstorage pstorage://pcs1 rw,user_id=0
71 69 0:42 / /pstorage/pcs1/tmp rw - tmpfs none rw
`

func TestAPathLiesInItsNearestMount(t *testing.T) {
	all, err := mountinfo.GetMountsFromReader(strings.NewReader(mountTable), nil)
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"/pstorage/pcs1":       "/pstorage/pcs1 /",
		"/pstorage/pcs1/a":     "/pstorage/pcs1 /",
		"/pstorage/pcs1/tmp/a": "/pstorage/pcs1/tmp /",
		"/pstorage/pcs12":      "/ /",
		"/srv/a disk/b":        "/srv/a disk /private/101",
	} {
		if m := host.MountAt(all, path); m.Mountpoint+" "+m.Root != want {
			t.Errorf("%s: %+v, want %s", path, m, want)
		}
	}
}
