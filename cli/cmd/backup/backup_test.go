package backup_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/admin/views"
	"pstorage/blockstore"
	"pstorage/blockstore/blocktest"
	"pstorage/cli"
	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
)

// site is a cluster with the volume db, and a repository with one backup of it.
type site struct {
	*clitest.Session
	t        *testing.T
	dir      string
	contents []byte // of db
}

func newSite(t *testing.T) *site {
	t.Parallel()
	s := &site{Session: clitest.OnCluster(t, 1), t: t, dir: t.TempDir(), contents: make([]byte, 4<<20)}
	s.Must("create", "db", "-s", "4M", "--replicas", "1", "--chunk-size", "1M")
	copy(s.contents[1<<20:], blocktest.Bytes(1, 1<<20))
	client, err := s.Cluster.Admin.BlockClient()
	s.noError(err)
	volume, err := client.Open(t.Context(), "/db", blockstore.OpenOptions{})
	s.noError(err)
	blocktest.Must(t, volume, blocktest.Write(1<<20, s.contents[1<<20:2<<20]))
	s.noError(client.Close())
	s.noError(os.WriteFile(s.path("key"), []byte("secret\n"), 0o600))
	s.want("init", cmdutil.ExitOK, "created repository")
	s.want("create db", cmdutil.ExitOK, "(1MiB read, ")
	return s
}

func (s *site) noError(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

// arguments completes the command line of a backup command, in which DIR is the site's directory.
func (s *site) arguments(line string) []string {
	command, rest, _ := strings.Cut(line, " ")
	return strings.Fields(strings.ReplaceAll("backup "+command+" --repo DIR/repo --password-file DIR/key "+rest, "DIR", s.dir))
}

func (s *site) want(line string, code int, text string) clitest.Result {
	s.t.Helper()
	r := s.Run("", s.arguments(line)...)
	if r.Code != code || !strings.Contains(r.Out+r.Err, text) {
		s.t.Errorf("%s: got %+v, want exit code %d and %q", line, r, code, text)
	}
	return r
}

func (s *site) list() (backups []views.Backup) {
	s.noError(json.Unmarshal([]byte(s.want("list --json", cmdutil.ExitOK, "").Out), &backups))
	return backups
}

func (s *site) wantContents(name string) {
	s.t.Helper()
	if got, err := os.ReadFile(s.path(name)); err != nil || !bytes.Equal(got, s.contents) {
		s.t.Errorf("%s differs from the volume: %v", name, err)
	}
}

// damage changes a byte in the middle of the first file that matches a pattern.
func (s *site) damage(pattern string) {
	files, err := filepath.Glob(s.path(pattern))
	s.noError(err)
	data, err := os.ReadFile(files[0])
	s.noError(err)
	data[len(data)/2] ^= 1
	s.noError(os.Remove(files[0]))
	s.noError(os.WriteFile(files[0], data, 0o600))
}

func TestBackupsAreListedRestoredAndPruned(t *testing.T) {
	s := newSite(t)
	s.want("create db missing", cmdutil.ExitNotFound, "(0B read, ")
	if r := s.Must("snapshot", "list", "db"); strings.Count(r.Out, "(backup)") != 1 {
		t.Errorf("snapshots: %s", r.Out)
	}
	first := s.list()[0]
	s.want("list db", cmdutil.ExitOK, views.ShortID(first.ID))
	s.want("restore "+first.At()+" --to copy", cmdutil.ExitOK, "to volume copy")
	s.want("restore db", cmdutil.ExitRefused, "never overwrites")
	if r := s.want("restore --all --dry-run", cmdutil.ExitOK, "db "); !strings.Contains(r.Err, "nothing was restored") || strings.Contains(r.Out, "nothing") {
		t.Errorf("a dry run does not say so, on standard error alone: %+v", r)
	}
	s.want("prune --keep-last 1 --dry-run", cmdutil.ExitOK, "Would delete 1 backup")
	s.want("prune --keep-last 1 --grace 0s", cmdutil.ExitRefused, "Delete 1 backup?")
	s.want("prune --keep-last 1 --grace 0s --yes", cmdutil.ExitOK, "Deleted 1 backup")
	s.want("restore "+first.At()+" --to other", cmdutil.ExitNotFound, "does not exist")
	s.want("restore db --file DIR/db.img", cmdutil.ExitOK, "to file")
	s.wantContents("db.img")
	s.want("delete db@latest", cmdutil.ExitRefused, "Delete 1 backup?")
	s.want("delete db@latest --yes", cmdutil.ExitOK, "deleted backup db@")
	if left := s.list(); len(left) > 0 {
		t.Errorf("left: %+v", left)
	}
}

func TestDamageIsReportedAndRepaired(t *testing.T) {
	s := newSite(t)
	first := s.list()[0]
	s.damage("repo/packs/*/*")
	s.want("check", cmdutil.ExitDamaged, "backup "+first.At()+" cannot be restored")
	s.want("restore db --to copy", cmdutil.ExitDamaged, "restore another backup")
	s.want("create db", cmdutil.ExitOK, "(1MiB read, ")
	s.want("restore db --file DIR/db.img", cmdutil.ExitOK, "")
	s.wantContents("db.img")

	second := s.list()[1]
	s.damage("repo/backups/*/*" + second.ID)
	s.want("list", cmdutil.ExitOK, "damaged")
	s.want("restore db --to other", cmdutil.ExitDamaged, "specify an earlier one")
	s.want("delete --yes "+first.At()+" @"+second.ID, cmdutil.ExitOK, "")
}

func TestBadArgumentsOfBackupCommandsAreRefused(t *testing.T) {
	s := newSite(t)
	for line, why := range map[string]string{
		"create":                         "VOLUME is missing",
		"create db --bwlimit 50":         "at least 64KiB",
		"restore db@xyz":                 "invalid backup name",
		"restore db --all":               "omit the backup",
		"restore db --dry-run":           "require --all",
		"restore db --to=":               "is empty",
		"restore db --to a --file b":     "cannot be combined",
		"restore db --format qcow2":      "requires --file",
		"delete db":                      "db@ID",
		"check --sample 0.5":             "use a percentage",
		"check --sample NaN%":            "use a percentage",
		"prune db":                       "requires a retention policy",
		"prune --keep-last -1":           "must not be negative",
		"list --password-file=":          "no password specified",
		"serve db --nbd 192.0.2.1:10809": "not a loopback address",
	} {
		s.want(line, cmdutil.ExitUsage, why)
	}
	s.want("init", cmdutil.ExitRefused, "already exists")
	s.want("list --repo DIR/elsewhere", cmdutil.ExitNotFound, "elsewhere")
	s.noError(os.WriteFile(s.path("key"), []byte("wrong"), 0o600))
	s.want("list", cmdutil.ExitRefused, "password is wrong")
}

func TestQEMUReadsABackupWithoutACluster(t *testing.T) {
	if _, err := exec.LookPath("qemu-img"); err != nil {
		t.Skip("qemu-img is not installed")
	}
	s := newSite(t)
	qemu := func(args ...string) {
		if out, err := exec.Command("qemu-img", args...).CombinedOutput(); err != nil {
			t.Errorf("qemu-img %s: %v: %s", args, err, out)
		}
	}
	s.want("restore db --file DIR/db.qcow2", cmdutil.ExitOK, "")
	qemu("convert", "-f", "qcow2", s.path("db.qcow2"), s.path("converted"))
	s.wantContents("converted")

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	output, out := io.Pipe()
	code := make(chan int, 1)
	go func() {
		defer out.Close()
		env := &cmdutil.Env{Out: out, Err: io.Discard, Getenv: func(name string) string { return map[string]string{"PSTORAGE_ROOT": s.Root}[name] }}
		code <- cli.Run(ctx, env, s.arguments("serve db"))
	}()
	url, err := bufio.NewReader(output).ReadString('\n')
	s.noError(err)
	go io.Copy(io.Discard, output)
	qemu("convert", "-f", "raw", strings.TrimSpace(url), s.path("served"))
	s.wantContents("served")
	if stop(); <-code != cmdutil.ExitOK {
		t.Error("serve has failed")
	}

	s.damage("repo/packs/*/*")
	s.want("restore db --file DIR/damaged.qcow2", cmdutil.ExitDamaged, "the repository is damaged")
}
