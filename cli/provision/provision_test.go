package provision

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/diskkey"
	"pstorage/cli/plan"
	"pstorage/cs/drive"
	"pstorage/itest/harness/loopdisk"
	"pstorage/meta/client"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newHost returns a host whose cluster does not exist yet.
func newHost(t *testing.T) *cmdutil.Env {
	root := t.TempDir()
	return &cmdutil.Env{Cluster: "pcs1", Servers: []string{"127.0.0.1:1"}, Out: io.Discard, Err: io.Discard,
		Dial:   func(...client.Option) (*admin.Conn, error) { return nil, errors.New("there is no cluster") },
		Getenv: func(name string) string { return map[string]string{"PSTORAGE_ROOT": root}[name] }}
}

func TestADiskIsContinuedAfterEachStepAndMountedAgainAtBoot(t *testing.T) {
	env, ctx, d := newHost(t), t.Context(), loopdisk.New(t).Plug("")
	replan := func(o Options, want int) (string, plan.Plan) {
		t.Helper()
		dir, steps, err := Steps(ctx, env, d.Device, Metadata, o)
		if err != nil || len(steps) != want {
			t.Fatalf("%d steps, want %d: %v", len(steps), want, err)
		}
		return dir, steps
	}
	dir, steps := replan(Options{}, 2)
	check(t, steps[:1].Run(ctx, env, plan.Options{}))
	d.Shell(`sfdisk -q --no-reread --no-tell-kernel --part-label "$DISK" 1 pstorage-unfinished`) // as just before the step's end
	_, steps = replan(Options{}, 2)
	check(t, steps[:1].Run(ctx, env, plan.Options{}))
	_, steps = replan(Options{Erase: true}, 1)
	check(t, steps.Run(ctx, env, plan.Options{}))
	check(t, os.WriteFile(dir, []byte("data"), 0o600))
	if again, _ := replan(Options{Erase: true}, 0); again != dir {
		t.Errorf("%s has become %s", dir, again)
	}

	check(t, drive.Unmount(filepath.Dir(dir)))
	d.Shell(`! [ -e /run/udev/control ] || udevadm trigger --settle "$DISK"p1`)
	disks, err := Disks(env)
	if err != nil || len(disks) != 1 {
		t.Fatalf("%v, %v", disks, err)
	}
	check(t, disks[0].Attach(ctx, diskkey.Of(env, "pcs1")))
	if data, err := os.ReadFile(dir); string(data) != "data" {
		t.Errorf("%q, %v", data, err)
	}
}

func TestDataIsDestroyedOnlyWithConsent(t *testing.T) {
	env, ctx, d := newHost(t), t.Context(), loopdisk.New(t).Plug("")
	refused := func(err error, why string) {
		t.Helper()
		if cmdutil.ExitCode(err) != cmdutil.ExitRefused || !strings.Contains(err.Error(), why) {
			t.Fatalf("%v, want a refusal with %q", err, why)
		}
	}
	_, whenEmpty, err := DiskSteps(ctx, env, d.Device, Options{})
	check(t, err)
	d.Shell(`mkfs.ext4 -q -L photos "$DISK"`)
	refused(whenEmpty.Run(ctx, env, plan.Options{Yes: true}), "photos")
	_, _, err = DiskSteps(ctx, env, d.Device, Options{})
	refused(err, "--erase")

	elsewhere := t.TempDir()
	d.Shell(`mount "$DISK" ` + elsewhere)
	_, _, err = DiskSteps(ctx, env, d.Device, Options{Erase: true})
	refused(err, "is mounted at")
	d.Shell("umount " + elsewhere + "; rmdir " + elsewhere) // also ends the copies of the mount in other tests' namespaces

	mount, steps, err := DiskSteps(ctx, env, d.Device, Options{Erase: true, Filesystem: "xfs"})
	check(t, err)
	refused(steps.Run(ctx, env, plan.Options{}), "not confirmed")
	check(t, steps.Run(ctx, env, plan.Options{Yes: true}))
	t.Cleanup(func() { check(t, errors.Join(drive.Unmount(mount), drive.RemoveMountPoint(mount))) })
	if got := d.Shell(`findmnt -no FSTYPE ` + mount); got != "xfs" {
		t.Errorf("%s has %q", mount, got)
	}
}

func TestWrongTargetsAreRefused(t *testing.T) {
	env := newHost(t)
	for target, o := range map[string]Options{"/dev/no-such-disk": {}, "/dev/null": {}, "/proc/version": {}, "/proc/x": {Encrypt: true}, "/x": {Tier: "4"}} {
		if _, _, err := DiskSteps(t.Context(), env, target, o); cmdutil.ExitCode(err) != cmdutil.ExitUsage {
			t.Errorf("%s: %v", target, err)
		}
	}
}
