package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

func TestMountOptionsAreThoseOfFstab(t *testing.T) {
	const usual = unix.MS_NOSUID | unix.MS_NODEV
	for text, want := range map[string]struct {
		flags   uintptr
		noSpace time.Duration // -1: not set
		cache   cacheOptions
	}{
		"rw,nosuid,nodev":                       {usual, -1, cacheOptions{}},
		"defaults,_netdev,x-systemd.automount,": {usual, -1, cacheOptions{}},
		"ro,noexec,suid,dev":                    {unix.MS_RDONLY | unix.MS_NOEXEC, -1, cacheOptions{}},
		"allow_other,lazytime,dirsync":          {usual | unix.MS_LAZYTIME | unix.MS_DIRSYNC, -1, cacheOptions{}},
		"remount,ro,user_id=0,group_id=0,default_permissions,max_read=1048576": {usual | unix.MS_RDONLY, -1, cacheOptions{}},
		"ro,rw,fail-on-nospace": {usual, 0, cacheOptions{}},
		"fail-on-nospace=5m":    {usual, 5 * time.Minute, cacheOptions{}},
		"cache=/mnt/ssd/pstorage-cache-for-cluster-pcs1,cachesize=64000,cachechksum=n": {usual, -1, cacheOptions{path: "/mnt/ssd/pstorage-cache-for-cluster-pcs1", megabytes: "64000", noChecksums: true}},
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
		if err := (&mountOptions{}).parse(text); exitCode(err) != exitUsage {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestMountIsFoundByItsNames(t *testing.T) {
	for line, want := range map[string]string{
		"/usr/bin/pstorage-mount -c pcs1 /pstorage/pcs1":                   "mount -c pcs1 /pstorage/pcs1",
		"/sbin/mount.fuse.pstorage pstorage://pcs1 /pstorage/pcs1 -o rw":   "mount pstorage://pcs1 /pstorage/pcs1 -o rw",
		"/sbin/mount.fuse.pstorage pcs1 /mnt/pstorage -o cache=/ssd/cache": "mount pcs1 /mnt/pstorage -o cache=/ssd/cache",
	} {
		if got := strings.Join(arguments(strings.Fields(line)), " "); got != want {
			t.Errorf("%s: %s, want %s", line, got, want)
		}
	}
}

func TestMountRefusesWhatCannotBeMounted(t *testing.T) {
	s := newSession(t)
	for line, want := range map[string]int{
		"mount":                         exitUsage,
		"mount -o remount,ro " + s.root: exitUsage,
		"mount -c pcs1 -b 127.0.0.1 " + s.root + "/nowhere":                         exitUsage,
		"mount -b 127.0.0.1 -o colour=red " + s.root:                                exitUsage,
		"mount -b 127.0.0.1 -R 64 " + s.root:                                        exitUsage,
		"mount -b 127.0.0.1 -o cachechksum=n " + s.root:                             exitUsage,
		"mount -b 127.0.0.1 -C cache -R 0 " + s.root:                                exitUsage,
		"mount -b 127.0.0.1 -o cache=cache,cachesize=64G " + s.root:                 exitUsage,
		"mount -b 127.0.0.1 -C cache -R 524289 " + s.root:                           exitUsage,
		"mount -b 127.0.0.1 -f -C cache -R 64000 -S " + s.root:                      exitOK,
		"mount -c other pstorage://pcs1 " + s.root:                                  exitUsage,
		"mount -b 127.0.0.1 -f -n -s -v -t fuse.pstorage pstorage://pcs1 " + s.root: exitOK,
	} {
		if r := s.run("", strings.Fields(line)...); r.code != want {
			t.Errorf("%s: %d, want %d: %s", line, r.code, want, r.err)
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
		if m := mountAt(all, path); m.Mountpoint+" "+m.Root != want {
			t.Errorf("%s: %+v, want %s", path, m, want)
		}
	}
}
