package ploop

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"pstorage/blockstore/blocktest"
	"pstorage/cli/host"
	"pstorage/ploop/descriptor"
)

// lab is a folder with a disk.
type lab struct {
	t   *testing.T
	dir string
}

func newLab(t *testing.T, options ...string) lab {
	t.Helper()
	l := lab{t, t.TempDir()}
	l.run(0, append(append([]string{"init", "-s", "64m", "-t", "none"}, options...), l.file("root.hds"))...)
	return l
}

func (l lab) file(name string) string { return filepath.Join(l.dir, name) }

// run runs ploop, and returns what it prints.
func (l lab) run(code int, args ...string) string {
	l.t.Helper()
	var out, said bytes.Buffer
	if got := run(l.t.Context(), args, &host.ClusterDisks{}, l.env, &out, &said); got != code {
		l.t.Fatalf("ploop %q: exit %d, want %d: %s%s", args, got, code, out.String(), said.String())
	}
	return strings.ReplaceAll(out.String(), l.dir, "DIR")
}

// env has the files of running disks be in the lab.
func (l lab) env(name string) string { return map[string]string{"PSTORAGE_ROOT": l.dir}[name] }

func (l lab) disk() string { return l.file(descriptor.Name) }

const monday, tuesday = "{11111111-0000-0000-0000-000000000000}", "{22222222-0000-0000-0000-000000000000}"

func TestSnapshotsAreListed(t *testing.T) {
	l := newLab(t)
	l.run(0, "snapshot", "-u", monday, l.disk())
	l.run(0, "snapshot", "-u", "22222222-0000-0000-0000-000000000000", l.disk())
	want := "" +
		"UUID                                   C \n" +
		monday + "  \n" +
		tuesday + "  \n" +
		"{5fbaabe3-6958-40ff-92a7-860e329aab41} *\n"
	if got := l.run(0, "snapshot-list", "-o", "uuid,current", l.disk()); got != strings.ReplaceAll(want, "  \n", " \n") {
		t.Errorf("%q\n%q", got, want)
	}
	if got := l.run(0, "snapshot-list", "-Hs", "-o", "UUID", l.disk()); got != monday+"\n"+tuesday+"\n" {
		t.Error(got)
	}
	if got := l.run(0, "snapshot-list", "-H", "-u", monday, l.disk()); got != string(descriptor.None)+"   "+monday+" DIR/root.hds\n" {
		t.Errorf("%q", got)
	}
	l.run(0, "snapshot-switch", "-u", monday, l.disk())
	l.run(0, "snapshot-delete", "-u", tuesday, l.disk())
	l.run(0, "snapshot-merge", "-n", l.file("new.hds"), l.disk())
	if got := l.run(0, "snapshot-list", "-H", "-o", "fname", l.disk()); got != "DIR/new.hds\n" {
		t.Error(got)
	}
}

func TestDisksAreDescribed(t *testing.T) {
	l := newLab(t, "-b", "128", "-v", "1")
	if got := l.run(0, "info", "-s", l.disk()); got != "size:\t\t131072\nblocksize:\t128\nfmt_version:\t1\n" {
		t.Error(got)
	}
	l.run(0, "copy", "-s", l.disk(), "-d", l.file("copy.hds"))
	l.run(0, "check", l.file("copy.hds"))
	l.run(exitCreate, "copy", "-s", l.disk(), "-d", l.file("copy.hds"))
	l.run(exitNotMounted, "copy", "-s", "/dev/loop0", "-d", l.file("other.hds"))
	l.run(0, "convert", "-v", "2", l.disk())
	if got := l.run(0, "info", "-s", l.disk()); !strings.HasSuffix(got, "fmt_version:\t2\n") {
		t.Error(got)
	}
	if got := l.run(0, "check", l.disk()); got != "DIR/root.hds: 0 of 1024 clusters used, 0 free in the file\n" {
		t.Error(got)
	}
	before, err := os.ReadFile(l.disk())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(l.disk()); err != nil {
		t.Fatal(err)
	}
	l.run(0, "restore-descriptor", l.dir, l.file("root.hds"))
	if after, err := os.ReadFile(l.disk()); err != nil || !bytes.Equal(before, after) {
		t.Errorf("%v: %s\nwas\n%s", err, after, before)
	}
}

func TestImagesOfATreeAreNotWrittenToByThemselves(t *testing.T) {
	l := newLab(t)
	l.run(0, "snapshot", l.disk())
	top, err := filepath.Glob(l.file("root.hds.*"))
	if err != nil || len(top) != 1 {
		t.Fatal(top, err)
	}
	l.run(exitParameter, "mount", l.file("root.hds"))
	l.run(exitParameter, "mount", top[0])
}

func TestCheckDeletesTheSnapshotOfAnInterruptedCopy(t *testing.T) {
	l := newLab(t)
	l.run(0, "snapshot", "-u", copyMark+monday[len(copyMark):], l.disk())
	l.run(0, "snapshot", "-u", tuesday, l.disk())
	l.run(0, "check", l.disk())
	if got := l.run(0, "snapshot-list", "-Hs", "-o", "uuid", l.disk()); got != tuesday+"\n" {
		t.Error(got)
	}
}

func TestOnlyAWholeCopyIsReceived(t *testing.T) {
	l := newLab(t, "-f", "raw")
	data := blocktest.Bytes(1, 3<<20)
	with := func(name string, flag int, use func(f *os.File, fd string)) {
		f, err := os.OpenFile(l.file(name), flag, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		use(f, strconv.Itoa(int(f.Fd())))
	}
	with("root.hds", os.O_WRONLY, func(f *os.File, _ string) { _, _ = f.WriteAt(data, 5<<20) })
	with("stream", os.O_WRONLY|os.O_CREATE, func(_ *os.File, fd string) { l.run(0, "copy", "-s", l.disk(), "-o", fd) })
	with("stream", os.O_RDONLY, func(_ *os.File, fd string) { l.run(0, "copy", "-d", l.file("copy.hds"), "-i", fd) })
	c := command{ctx: t.Context(), env: l.env}
	copied, err := c.openSource(source{Images: []string{l.file("copy.hds")}, ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer copied.Close()
	got := make([]byte, len(data))
	if _, err := copied.ReadAt(got, 5<<20); err != nil || !bytes.Equal(got, data) || copied.Size() != 64<<20 {
		t.Errorf("the copy differs: %d bytes, %v", copied.Size(), err)
	}
	for _, length := range []int64{7<<20 + 1, 2 << 20, 1000, 100, 0} {
		if err := os.Truncate(l.file("stream"), length); err != nil {
			t.Fatal(err)
		}
		with("stream", os.O_RDONLY, func(_ *os.File, fd string) { l.run(exitDamaged, "copy", "-d", l.file("cut.hds"), "-i", fd) })
	}
	if left, err := filepath.Glob(l.file("cut*")); err != nil || len(left) > 0 {
		t.Errorf("%v is left, %v", left, err)
	}
}

func TestNewDisksHaveAFileSystem(t *testing.T) {
	if _, err := exec.LookPath("mkfs.ext4"); err != nil {
		t.Skip("needs mkfs.ext4")
	}
	l := lab{t, t.TempDir()}
	l.run(0, "init", "-s", "131072", l.file("root.hds"))
	// The numbers depend on the version of mkfs.
	want := regexp.MustCompile(`^   resource           Size           Used
  1k-blocks          5\d{4}             \d\d
     inodes          1\d{4}             11
$`)
	if got := l.run(0, "info", l.disk()); !want.MatchString(got) {
		t.Error(got)
	}
	if left, err := filepath.Glob(l.file(".*")); err != nil || len(left) > 0 {
		t.Errorf("%v is left, %v", left, err)
	}
}

func TestExitCodesSayWhatIsWrong(t *testing.T) {
	l := newLab(t)
	if err := os.WriteFile(l.file("broken.xml"), []byte("<a/>"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(l.file("broken.hds"), []byte("abc"), 0o600); err != nil {
		t.Fatal(err)
	}
	for line, code := range map[string]int{
		"":                                      exitParameter,
		"nosuch":                                exitParameter,
		"-x snapshot XML":                       exitParameter,
		"init -s 1g":                            exitParameter,
		"init x":                                exitParameter,
		"init -s 1x x":                          exitParameter,
		"init -s 1g -t ntfs x":                  exitParameter,
		"init -s 1g -k key x":                   exitParameter,
		"init -s 100t -b 8 -t none DIR/n/x":     exitOpen,
		"init -s 64m -t none DIR/other":         exitCreate,
		"info DIR/none.xml":                     exitOpen,
		"info DIR/broken.xml":                   exitDescriptor,
		"check DIR/broken.hds":                  exitDamaged,
		"snapshot -u monday XML":                exitParameter,
		"snapshot-switch XML":                   exitParameter,
		"snapshot-switch -u " + monday + " XML": exitNoSnapshot,
		"snapshot-delete -u " + monday + " XML": exitNoSnapshot,
		"snapshot-merge XML":                    exitParameter,
		"balloon discard XML":                   exitNotMounted,
		"balloon show XML":                      exitNotMounted,
		"balloon change XML":                    exitParameter,
		"balloon inflate XML":                   exitParameter,
		"mount":                                 exitParameter,
		"mount -d /dev/sda XML":                 exitParameter,
		"mount -f raw DIR/root.hds":             exitParameter,
		"resize -s 0 XML":                       exitParameter,
		"copy":                                  exitParameter,
		"copy -s XML -o 999":                    exitParameter,
		"copy -s XML -o 1 -d DIR/x":             exitParameter,
		"convert XML":                           exitParameter,
	} {
		args := strings.Fields(strings.NewReplacer("DIR", l.dir, "XML", l.disk()).Replace(line))
		var out bytes.Buffer
		if got := run(t.Context(), args, &host.ClusterDisks{}, l.env, &out, &out); got != code {
			t.Errorf("ploop %s: exit %d, want %d: %s", line, got, code, out.String())
		}
	}
}
