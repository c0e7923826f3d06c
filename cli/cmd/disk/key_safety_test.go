package disk_test

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/google/uuid"

	"pstorage/admin"
	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/cli/internal/keycheck"
	"pstorage/cs/luks"
	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
)

func parseKeys(t *testing.T, text string) luks.Ring {
	t.Helper()
	keys, err := luks.Parse(text, "pcs1")
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

// container gives the host a listed LUKS file that a key opens, which needs no root.
func container(t *testing.T, s *clitest.Session, key luks.Key) luks.Device {
	t.Helper()
	if err := luks.CheckProgram(); err != nil {
		t.Skip(err)
	}
	d := luks.Device{Path: s.Root + "/pstorage/pcs1-metadata.luks", UUID: uuid.NewString()}
	s.Put("pstorage/pcs1-metadata.luks", "")
	if err := errors.Join(os.Truncate(d.Path, 17<<20), d.Format(t.Context(), key, "pstorage")); err != nil {
		t.Fatal(err)
	}
	s.Put("etc/pstorage/disks.list", fmt.Sprintf("pcs1 %s %s/pstorage/pcs1-metadata\n", d.UUID, s.Root))
	return d
}

func TestOnlyOneHostCreatesAGeneration(t *testing.T) {
	a, b := clitest.OnCluster(t, 0), clitest.NewSession(t)
	b.Cluster = a.Cluster
	expect(t, a, "disk-key create --export ROOT/1", 0)
	expect(t, b, "disk-key create --export ROOT/1", cmdutil.ExitRefused, "generation 1 of the disk key already exists")
	expect(t, b, "disk-key import "+a.Root+"/1", 0)
	var codes [2]int
	var both sync.WaitGroup
	for i, s := range []*clitest.Session{a, b} {
		both.Go(func() { codes[i] = s.Run("", "-c", "pcs1", "disk-key", "rotate", "--export", s.Root+"/2").Code })
	}
	if both.Wait(); codes[0] != 0 {
		a, b = b, a
	}
	if _, err := os.Stat(b.Root + "/2"); codes[0]+codes[1] != cmdutil.ExitRefused || !errors.Is(err, fs.ErrNotExist) || len(parseKeys(t, b.Text(keyFile))) != 1 {
		t.Fatalf("the exit codes are %v, or the loser has kept its key: %v", codes, err)
	}
	expect(t, a, "disk-key rotate --export ROOT/2", 0, "use generation 2")
	expect(t, a, "disk-key rotate --export ROOT/3", 0, "use generation 3")
	expect(t, a, "disk-key rotate --export ROOT/2", cmdutil.ExitRefused, "lacks this host's generation 3")
	b.Put("crashed", string(parseKeys(t, b.Text(keyFile)).Next("pcs1").Encode()))
	expect(t, b, "disk-key rotate --export ROOT/crashed", cmdutil.ExitRefused, "already exists")
	expect(t, b, "disk-key rotate --force --export ROOT/3", 0, "use generation 4")
}

func TestAMemberCreatesNoGenerationWithoutItsCluster(t *testing.T) {
	s := clitest.NewSession(t)
	expect(t, s, "disk-key create --export ROOT/1", 0)
	s.Put("etc/pstorage/clusters/pcs1/services.list", "cs 1025 /cs\n")
	expect(t, s, "disk-key rotate --export ROOT/2", cmdutil.ExitRefused, "cannot tell whether another host has created generation 2")
	expect(t, s, "disk-key rotate --force --export ROOT/2", 0, "was not recorded")
}

func TestADivergedHostSwitchesToTheClustersKey(t *testing.T) {
	s := clitest.OnCluster(t, 0)
	first := luks.Ring{}.Next("pcs1")
	own, other := first.Next("pcs1"), first.Next("pcs1")
	d := container(t, s, own[0])
	s.Put(keyFile, string(own.Encode()))
	s.Put("other", string(other.Encode()))
	expect(t, s, "disk-key import --force ROOT/other", cmdutil.ExitRefused, "the present key was kept")
	expect(t, s, "disk-key rotate ROOT/other", cmdutil.ExitRefused, "does not match")
	if err := s.Cluster.Admin.RecordDiskKey(t.Context(), admin.DiskKey{Generation: 2, ID: other[0].ID()}); err != nil {
		t.Fatal(err)
	}
	expect(t, s, "disk-key rotate", cmdutil.ExitRefused, "already exists")
	expect(t, s, "disk-key rotate ROOT/other", 0)
	_, errOther := d.Find(t.Context(), other)
	if _, errOwn := d.Find(t.Context(), own); errOther != nil || errOwn == nil || s.Text(keyFile) != s.Text("other") {
		t.Errorf("the cluster's key: %v; the host's former key: %v", errOther, errOwn)
	}
}

func TestAKeyThatLeavesTheHostLosesItsSlotAtTheNextRotation(t *testing.T) {
	s := clitest.NewSession(t)
	own, other := luks.Ring{}.Next("pcs1"), luks.Ring{}.Next("pcs1")
	d := container(t, s, own[0])
	if err := d.Admit(t.Context(), other[0], own); err != nil {
		t.Fatal(err)
	}
	s.Put(keyFile, string(own.Encode()))
	s.Put("other", string(other.Encode()))
	expect(t, s, "disk-key import --force ROOT/other", 0) // a repair that is killed after it has stored the key ends here too
	expect(t, s, "disk-key status", 0, "a discarded key still opens")
	if got := watch(t, s); len(got.Problems) != 1 || got.Problems[0].Code != "disk-key-rotation" {
		t.Errorf("the watcher reports %v", got)
	}
	expect(t, s, "disk-key rotate", 0)
	if _, err := d.Find(t.Context(), own); !errors.Is(err, luks.ErrWrongKey) || len(watch(t, s).Problems) > 0 {
		t.Errorf("the discarded key: %v; the watcher reports %v", err, watch(t, s))
	}
}

func watch(t *testing.T, s *clitest.Session) *metapb.Vitals {
	env := &cmdutil.Env{Getenv: func(name string) string { return map[string]string{"PSTORAGE_ROOT": s.Root}[name] }}
	w, found := keycheck.NewWatcher(env, "pcs1", slog.New(slog.DiscardHandler)), &metapb.Vitals{}
	w.Check(t.Context())
	w.Report(found)
	return found
}

func TestAKeyCommandMustWorkAtBoot(t *testing.T) {
	s := clitest.NewSession(t)
	expect(t, s, "disk-key create --export ROOT/key", 0)
	s.Put("etc/pstorage/disks.list", "pcs1 1234 "+s.Root+"/data\n")
	s.Put("data/key", s.Text("key"))
	t.Setenv("VAULT_TOKEN", "secret")
	for command, reason := range map[string]string{
		`[ -n "$VAULT_TOKEN" ] && cat ROOT/key`: "as it runs at boot",
		`: </dev/tty && cat ROOT/key`:           "as it runs at boot",
		`cat ROOT/` + keyFile:                   "nothing was changed",
		`cat <'ROOT/data/key'`:                  "on a disk of the cluster",
	} {
		r := s.Run("", "-c", "pcs1", "disk-key", "import", "--command", strings.ReplaceAll(command, "ROOT", s.Root))
		if r.Code == 0 || !strings.Contains(r.Err, reason) || s.Text(keyFile) != s.Text("key") {
			t.Errorf("%s: exit %d: %s", command, r.Code, r.Err)
		}
	}
	s.Must("-c", "pcs1", "disk-key", "import", "--command", "cat '"+s.Root+"/key'")
}

func TestAnInterruptedImportOfACommandKeepsAKeyThatWorks(t *testing.T) {
	s := clitest.NewSession(t)
	expect(t, s, "disk-key create --export ROOT/key", 0)
	works := "command cat '" + s.Root + "/key'\n"
	for source, want := range map[string]string{works: works, "command false\n": s.Text("key")} {
		s.Put(keyFile, source)
		s.Put(keyFile+".previous", s.Text("key"))
		expect(t, s, "disk-key status", 0, "has not finished")
		expect(t, s, "disk-key rotate", 0)
		if _, err := os.Stat(s.Root + "/" + keyFile + ".previous"); s.Text(keyFile) != want || !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%q: the wrong source was kept, or the previous one remains: %v", source, err)
		}
	}
}

func TestAnUnlockedKeyDoesNotChangeItsPassphraseUnnoticed(t *testing.T) {
	effort.Slow(t)
	s := clitest.NewSession(t)
	s.Put("right", "correct horse\n")
	s.Put("wrong", "battery staple\n")
	expect(t, s, "disk-key create --export ROOT/1 --passphrase --passphrase-file ROOT/right", 0)
	expect(t, s, "disk-key import ROOT/1 --passphrase-file ROOT/wrong", cmdutil.ExitRefused, "wrong passphrase")
	expect(t, s, "disk-key import ROOT/1 --passphrase --force --passphrase-file ROOT/wrong", 0)
}

func TestTheWatcherFindsWhatWouldFailAtTheNextBoot(t *testing.T) {
	s := clitest.NewSession(t)
	first := luks.Ring{}.Next("pcs1")
	container(t, s, first[0])
	for source, want := range map[string]string{
		string(first.Encode()):                    "",
		string(first.Next("pcs1").Encode()):       "disk-key-rotation",
		string(luks.Ring{}.Next("pcs1").Encode()): "disk-key-mismatch",
		"command echo secret >&2; false\n":        "disk-key-unusable",
	} {
		s.Put(keyFile, source)
		got := watch(t, s)
		if len(got.Problems) != min(len(want), 1) || !strings.Contains(got.String(), want) || strings.Contains(got.String(), "secret") {
			t.Errorf("got %v, want %q", got, want)
		}
	}
}
