package provision

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/diskkey"
	"pstorage/cli/plan"
	"pstorage/cs"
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
	check(t, disks[0].Attach(ctx, env, diskkey.Of(env, "pcs1")))
	if data, err := os.ReadFile(dir); string(data) != "data" {
		t.Errorf("%q, %v", data, err)
	}
}

func TestNeitherADiskNorItsCloneIsMountedAtBoot(t *testing.T) {
	env, ctx, d, clone := newHost(t), t.Context(), loopdisk.New(t).Plug(""), loopdisk.New(t)
	disk := Disk{"pcs1", d.Shell(`mkfs.ext4 -q "$DISK" && blkid -p -o value -s UUID "$DISK"`), filepath.Join(resolved(env.Root()), "disk")}
	d.Shell(`cp --sparse=always "$FILE" ` + clone.File)
	const settle = `! [ -e /run/udev/control ] || udevadm trigger --settle "$DISK"`
	d.Shell(settle)
	clone.Plug("").Shell(settle)
	err := disk.Attach(ctx, env, diskkey.Of(env, "pcs1"))
	if disk.Mounted() || cmdutil.ExitCode(err) != cmdutil.ExitRefused || !strings.Contains(err.Error(), clone.Device+" ") {
		t.Fatalf("mounted: %v; %v", disk.Mounted(), err)
	}

	clone.Detach()
	clone.File = d.File // a second path
	clone.Plug("").Shell(settle)
	check(t, disk.Attach(ctx, env, diskkey.Of(env, "pcs1")))
}

func TestDataIsDestroyedOnlyWithConsent(t *testing.T) {
	env, ctx, d := newHost(t), t.Context(), loopdisk.New(t).Plug("")
	refused := func(err error, why string) {
		t.Helper()
		if cmdutil.ExitCode(err) != cmdutil.ExitRefused || !strings.Contains(err.Error(), why) {
			t.Fatalf("%v, want a refusal with %q", err, why)
		}
	}
	_, whenEmpty, err := Steps(ctx, env, d.Device, Metadata, Options{})
	check(t, err)
	d.Shell(`mkfs.ext4 -q -L photos "$DISK"`)
	refused(whenEmpty.Run(ctx, env, plan.Options{Yes: true}), "photos")
	_, _, err = Steps(ctx, env, d.Device, Metadata, Options{})
	refused(err, "--erase")

	elsewhere := t.TempDir()
	d.Shell(`mount "$DISK" ` + elsewhere)
	_, _, err = Steps(ctx, env, d.Device, Metadata, Options{Erase: true})
	refused(err, "is mounted at")
	d.Shell("umount " + elsewhere + "; rmdir " + elsewhere) // also ends the copies of the mount in other tests' namespaces

	dir, steps, err := Steps(ctx, env, d.Device, Metadata, Options{Erase: true, Filesystem: "xfs"})
	check(t, err)
	mount := filepath.Dir(dir)
	refused(steps.Run(ctx, env, plan.Options{}), "not confirmed")
	check(t, steps.Run(ctx, env, plan.Options{Yes: true}))
	t.Cleanup(func() { check(t, errors.Join(drive.Unmount(mount), drive.RemoveMountPoint(mount))) })
	if got := d.Shell(`findmnt -no FSTYPE ` + mount); got != "xfs" {
		t.Errorf("%s has %q", mount, got)
	}
}

func TestWrongTargetsAreRefused(t *testing.T) {
	env := newHost(t)
	for target, o := range map[string]Options{"/dev/no-such-disk": {}, "/dev/null": {}, "/proc/version": {}, "/proc/x": {Encrypt: true}, "/x": {Tier: "4"},
		"sdzz": {}, "nvme9n1": {}, "dev/sdzz": {}, "/dve/sdzz": {}, "/sdzz": {}, "UUID=1234": {}, "/dev": {}} {
		if _, _, err := Steps(t.Context(), env, target, Metadata, o); cmdutil.ExitCode(err) != cmdutil.ExitUsage {
			t.Errorf("%s: %v", target, err)
		}
	}
}

func TestTheListOfDisksToleratesAnEditor(t *testing.T) {
	env := newHost(t)
	check(t, os.MkdirAll(filepath.Dir(listFile(env)), 0o755))
	check(t, os.WriteFile(listFile(env), []byte("# x y /z\rpcs1 a /one \r\n\tpcs1  b\t/my two\t\rpcs1 c /three\r"), 0o600))
	check(t, Disk{Mount: "/three"}.Forget(env))
	got, err := Disks(env)
	if want := []Disk{{"pcs1", "a", "/one"}, {"pcs1", "b", "/my two"}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v", got, err)
	}
	if (Disk{"pcs1", "d", "/four "}).Record(env) == nil {
		t.Error("a mount point was recorded that would be read as another")
	}
}

func TestNothingIsCreatedBelowADiskThatIsNotMounted(t *testing.T) {
	env, listed, inFstab := newHost(t), resolved(t.TempDir()), resolved(t.TempDir())
	check(t, Disk{"pcs1", "1234", listed}.Record(env))
	check(t, os.WriteFile(string(Fstab(env)), []byte("LABEL=data "+inFstab+" ext4 nofail 0 2\n"), 0o600))
	for target, o := range map[string]Options{listed + "/cs": {}, inFstab: {}, inFstab + "/a/cs": {}, t.TempDir(): {Journal: inFstab, JournalSize: 64}} {
		if _, _, err := Steps(t.Context(), env, target, ChunkServer, o); err == nil || !strings.Contains(err.Error(), "is not mounted") {
			t.Errorf("%s: %v", target, err)
		}
	}
}

func TestNothingIsCreatedInTheStoreOfAChunkServer(t *testing.T) {
	env, server := newHost(t), t.TempDir()
	chunks := cs.ChunksDir(server)
	check(t, os.MkdirAll(chunks, 0o700))
	for target, o := range map[string]Options{chunks + "/cs": {}, filepath.Dir(chunks): {}, t.TempDir(): {Journal: chunks, JournalSize: 64}} {
		if _, _, err := Steps(t.Context(), env, target, ChunkServer, o); err == nil || !strings.Contains(err.Error(), "belongs to the chunk server") {
			t.Errorf("%s: %v", target, err)
		}
	}
	_, _, err := Steps(t.Context(), env, server+"/beside", ChunkServer, Options{})
	check(t, err)
}
