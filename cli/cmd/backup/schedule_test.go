package backup_test

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"pstorage/admin"
	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/s3"
)

// Secrets that no output may contain.
const (
	repoPassword = "hushed-password"
	oldKey       = "hushed-old"
	newKey       = "hushed-new"
)

// registry is a cluster with a worker, and an S3 server that accepts one access key.
type registry struct {
	*clitest.Session
	t        *testing.T
	location string // the flags for the repository
	endpoint string
	accepted atomic.Value
}

func newRegistry(t *testing.T) *registry {
	r := &registry{Session: clitest.OnCluster(t, 1), t: t}
	proxy := s3.NewProxy(s3.NewFake())
	proxy.Inject(s3.Always(func(w http.ResponseWriter, request *http.Request, next http.Handler) {
		if strings.Contains(request.Header.Get("Authorization"), r.accepted.Load().(string)+"/") {
			next.ServeHTTP(w, request)
		} else {
			s3.Denied(w, request, next)
		}
	}))
	endpoint, stop := proxy.Listen()
	t.Cleanup(stop)
	r.endpoint = endpoint
	r.accepted.Store(oldKey)
	r.useKey(oldKey, endpoint)
	r.Put("key", repoPassword)
	r.Put("wrong", "wrong")
	r.location = " --repo s3://" + s3.Bucket + "/r --password-file " + filepath.Join(r.Root, "key")

	ctx, cancel := context.WithCancel(context.Background())
	var worker sync.WaitGroup
	c := r.Cluster.NewClient(nil)
	worker.Go(func() { c.RunJobs(ctx, "host", c.BackupHandlers(admin.OpenRepository)) })
	t.Cleanup(func() { cancel(); worker.Wait() })
	return r
}

func (r *registry) useKey(key, endpoint string) {
	for _, setting := range (s3.Credentials{AccessKey: key, SecretKey: key + "-secret"}).Environment(endpoint) {
		name, value, _ := strings.Cut(setting, "=")
		r.t.Setenv(name, value)
	}
}

func (r *registry) expect(line string, code int, text string) {
	r.t.Helper()
	got := r.Run("", strings.Fields(line)...)
	if output := got.Out + got.Err; got.Code != code || !strings.Contains(output, text) || strings.Contains(output, "hushed") {
		r.t.Fatalf("%s: exit %d, want %d and %q:\n%s", line, got.Code, code, text, output)
	}
}

func TestARegisteredRepositoryAndItsSchedule(t *testing.T) {
	effort.Slow(t)
	const ok, usage, missing, refused = cmdutil.ExitOK, cmdutil.ExitUsage, cmdutil.ExitNotFound, cmdutil.ExitRefused
	r := newRegistry(t)
	r.Must("create", "db", "-s", "4M", "--replicas", "1")
	r.expect("backup list", missing, "no backup repository is registered")
	r.expect("backup repo add offsite"+r.location, missing, "backup init")
	r.expect("backup init"+r.location, ok, "created")
	r.expect("backup repo add offsite"+strings.TrimSuffix(r.location, "key")+"wrong", refused, "password")
	r.expect("backup repo add offsite --s3-endpoint "+strings.Replace(r.endpoint, "//", "//a:hushed@", 1)+r.location, usage, "must not contain credentials")
	r.expect("backup repo add offsite"+r.location, ok, "outside the cluster")
	r.expect("backup create db", ok, "created backup db@")
	r.expect("get-attr db", ok, " in offsite\n")

	r.expect("backup schedule set s db", usage, "daily=7")
	r.expect("backup schedule set s db dayly=1", usage, "invalid retention")
	r.expect("backup schedule set s daily=1", usage, "specify a volume")
	r.expect("backup schedule set s db daily=1 --at 25:00", usage, "HH:MM")
	r.expect("backup schedule set s bd daily=1", missing, "bd")
	r.expect("backup schedule set s --label env=prod daily=1", ok, "warning: schedule s selects no volumes")

	r.accepted.Store(newKey)
	r.expect("backup create db", refused, "denied") // the repository cannot even be opened
	r.expect("get-attr db", ok, "Backup failed: ")
	r.expect("backup schedule set s db daily=1", ok, "backs up 1 volume to offsite")
	r.expect("backup schedule run s", cmdutil.ExitFailure, "denied")
	r.expect("backup schedule list", ok, "1 failed")
	r.expect("get-attr db", ok, "Backup failed: ")
	r.expect("backup repo set offsite --s3-credentials", refused, "denied")
	r.expect("backup repo set offsite --append-only", ok, "changed")
	emptyServer, stop := s3.NewProxy(s3.NewFake()).Listen()
	defer stop()
	r.useKey(newKey, emptyServer) // only the credentials come from the environment
	r.expect("backup repo set offsite --s3-credentials", ok, "changed")
	r.expect("backup schedule run s", ok, "backed up 1 volume")
	r.expect("backup list --repo offsite --json", ok, `"schedule": "s"`)
	r.expect("backup repo list --json", ok, `"append_only": true`)
	r.expect("backup repo set offsite --no-object-lock", ok, "changed")
	r.expect("backup repo list --json", ok, `"no_object_lock": true`)
	r.expect("backup jobs", ok, "JOB")
	r.expect("get-event", ok, "")

	other := " --repo " + filepath.Join(r.Root, "other") + " --password-file " + filepath.Join(r.Root, "key")
	r.expect("backup init"+other, ok, "created")
	r.expect("backup repo set offsite"+other, refused, "a different repository")
	r.expect("backup repo add nas"+other, ok, "registered")
	r.expect("backup list", usage, "(nas, offsite)")
	r.expect("backup repo remove offsite --yes", refused, "in use by backup schedule s")
	r.expect("backup schedule remove s", ok, "removed")
	r.expect("backup repo remove offsite", refused, "--yes")
	saved := filepath.Join(r.Root, "etc/pstorage", "removed-repositories")
	r.Put("etc/pstorage/removed-repositories", "") // a file is in the directory's way
	r.expect("backup repo remove offsite --yes", refused, "cannot be saved")
	if err := os.Remove(saved); err != nil {
		t.Fatal(err)
	}
	r.expect("backup repo remove offsite --yes", ok, "was saved in "+saved)
	files, _ := filepath.Glob(saved + "/offsite-*")
	r.expect("backup list --repo s3://"+s3.Bucket+"/r --s3-endpoint "+r.endpoint+" --password-file "+strings.Join(files, ","), ok, "db")
	r.expect("backup repo remove nas --yes --password-file "+filepath.Join(r.Root, "wrong"), refused, "last copy")
	r.expect("backup repo remove nas --password-file "+filepath.Join(r.Root, "key"), ok, "removed")
}
