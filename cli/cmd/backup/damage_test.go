package backup_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/eventually"
)

// onlyFile returns the one file of the repository that matches a pattern.
func (s *site) onlyFile(pattern string) string {
	s.t.Helper()
	files, err := filepath.Glob(s.path("repo/" + pattern))
	if err != nil || len(files) != 1 {
		s.t.Fatalf("%s matches %v: %v", pattern, files, err)
	}
	return files[0]
}

func (s *site) flipData() {
	pack := s.onlyFile("packs/*/*")
	data, err := os.ReadFile(pack)
	s.noError(err)
	data[100] ^= 1
	s.noError(os.Remove(pack))
	s.noError(os.WriteFile(pack, data, 0o600))
}

func (s *site) await(line, text string) {
	s.t.Helper()
	eventually.Succeeds(s.t, time.Minute, func() error {
		if got := s.Run("", strings.Fields(line)...); !strings.Contains(got.Out, text) {
			return fmt.Errorf("%s: %+v, want %q", line, got, text)
		}
		return nil
	})
}

func TestSalvage(t *testing.T) {
	s := newSite(t)
	s.want("restore db --salvage --to intact", cmdutil.ExitOK, "restored")
	s.flipData()
	s.want("restore db --file DIR/a.raw", cmdutil.ExitDamaged, "--salvage")
	s.want("restore db --file DIR/a.raw --salvage", cmdutil.ExitDamaged, "lost 1048576 bytes at offset 1048576 of db")
	if data, err := os.ReadFile(s.path("a.raw")); err != nil || !bytes.Equal(data, make([]byte, len(s.contents))) {
		t.Errorf("the file has %d bytes, and must be all zeros: %v", len(data), err)
	}
	s.want("restore db --to copy", cmdutil.ExitDamaged, "--salvage")
	s.want("restore db --to copy --salvage --json", cmdutil.ExitDamaged, `"offset": 1048576`)
	s.want("create copy", cmdutil.ExitOK, "created") // it is complete
}

func TestRemoteLocationsDoNotBecomeDirectories(t *testing.T) {
	s := newSite(t)
	s.want("init --repo 127.0.0.1:/export", cmdutil.ExitUsage, "mount it")
	s.want(`init --repo \\localhost\share`, cmdutil.ExitUsage, "mount it")
	s.want("init --repo DIR/b --s3-endpoint http://127.0.0.1:1", cmdutil.ExitUsage, "not a bucket")
	s.want("list --as-of 2020-01-02", cmdutil.ExitUsage, "versioning")
	s.want("renew-locks", cmdutil.ExitRefused, "only an S3 bucket")
}

func TestAScheduleVerifiesAndHeals(t *testing.T) {
	effort.Slow(t)
	s := newSite(t)
	s.Must("backup", "delete", s.list()[0].At(), "--yes", "--repo", s.path("repo"), "--password-file", s.path("key"))
	s.want("prune --grace 0s", cmdutil.ExitOK, "")
	s.Must("backup", "repo", "add", "nas", "--append-only", "--repo", s.path("repo"), "--password-file", s.path("key"))
	s.Must("backup", "schedule", "set", "s", "db", "monthly=1")
	work := func(until func()) {
		ctx, cancel := context.WithCancel(t.Context())
		var worker sync.WaitGroup
		defer worker.Wait()
		defer cancel()
		c := s.Cluster.NewClient(nil)
		worker.Go(func() { c.RunJobs(ctx, "host", c.BackupHandlers(admin.OpenRepository)) })
		until()
	}
	work(func() { s.await("get-attr db --json", `"data_verified"`) })
	s.await("get-attr db", "Last verified: structure 2")

	s.flipData()
	if got := s.Run("", "backup", "check"); got.Code != cmdutil.ExitDamaged {
		t.Errorf("%+v", got)
	}
	s.await("get-attr db", "Backup damaged: the last backup is damaged")
	s.noError(os.Remove(s.onlyFile("backups/*/*")))
	if got := s.Run("", "backup", "check"); got.Code != cmdutil.ExitDamaged || !strings.Contains(got.Out, "is missing") {
		t.Errorf("%+v", got)
	}
	s.await("backup schedule list", "1 damaged")
	s.await("stat --json", `"backup-damaged"`)
	work(func() { s.await("backup schedule list --json", `"state": "ok"`) })
	s.want("restore db --file DIR/a.raw", cmdutil.ExitOK, "restored")
	if data, err := os.ReadFile(s.path("a.raw")); err != nil || !bytes.Equal(data, s.contents) {
		t.Errorf("the new backup has other data: %v", err)
	}
}
