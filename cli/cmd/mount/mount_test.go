package mount_test

import (
	"strings"
	"testing"

	"pstorage/cli"
	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
)

func TestMountIsFoundByItsNames(t *testing.T) {
	for line, want := range map[string]string{
		"/usr/bin/pstorage-mount -c pcs1 /pstorage/pcs1":                   "mount -c pcs1 /pstorage/pcs1",
		"/sbin/mount.fuse.pstorage pstorage://pcs1 /pstorage/pcs1 -o rw":   "mount pstorage://pcs1 /pstorage/pcs1 -o rw",
		"/sbin/mount.fuse.pstorage pcs1 /mnt/pstorage -o cache=/ssd/cache": "mount pcs1 /mnt/pstorage -o cache=/ssd/cache",
	} {
		if got := strings.Join(cli.Arguments(strings.Fields(line)), " "); got != want {
			t.Errorf("%s: %s, want %s", line, got, want)
		}
	}
}

func TestMountRefusesWhatCannotBeMounted(t *testing.T) {
	s := clitest.NewSession(t)
	for line, want := range map[string]int{
		"mount":                         cmdutil.ExitUsage,
		"mount -o remount,ro " + s.Root: cmdutil.ExitUsage,
		"mount -c pcs1 -b 127.0.0.1 " + s.Root + "/nowhere":                         cmdutil.ExitUsage,
		"mount -b 127.0.0.1 -o colour=red " + s.Root:                                cmdutil.ExitUsage,
		"mount -b 127.0.0.1 -R 64 " + s.Root:                                        cmdutil.ExitUsage,
		"mount -b 127.0.0.1 -o cachechksum=n " + s.Root:                             cmdutil.ExitUsage,
		"mount -b 127.0.0.1 -C cache -R 0 " + s.Root:                                cmdutil.ExitUsage,
		"mount -b 127.0.0.1 -o cache=cache,cachesize=64G " + s.Root:                 cmdutil.ExitUsage,
		"mount -b 127.0.0.1 -C cache -R 524289 " + s.Root:                           cmdutil.ExitUsage,
		"mount -b 127.0.0.1 -f -C cache -R 64000 -S " + s.Root:                      cmdutil.ExitOK,
		"mount -c other pstorage://pcs1 " + s.Root:                                  cmdutil.ExitUsage,
		"mount -b 127.0.0.1 -f -n -s -v -t fuse.pstorage pstorage://pcs1 " + s.Root: cmdutil.ExitOK,
	} {
		if r := s.Run("", strings.Fields(line)...); r.Code != want {
			t.Errorf("%s: %d, want %d: %s", line, r.Code, want, r.Err)
		}
	}
}
