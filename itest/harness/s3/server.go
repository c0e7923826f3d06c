// Package s3 provides S3 servers for tests: SeaweedFS with authentication, a minimal server in
// memory, and a proxy that counts requests and injects faults. All listen on the loopback only.
package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"pstorage/backup/objects"
	"pstorage/internal/retry"
	"pstorage/itest/harness/ports"
)

// Bucket exists in every Server.
const Bucket = "backups"

// startTimeout only ends a server that hangs.
const startTimeout = 3 * time.Minute

// ErrNotInstalled means that SeaweedFS is not on the PATH.
var ErrNotInstalled = errors.New("weed (SeaweedFS) is not installed")

// Credentials identify a user of Server.
type Credentials struct{ AccessKey, SecretKey string }

// The users of Server.
var (
	Admin      = Credentials{"test-admin-access", "test-admin-secret"}
	AppendOnly = Credentials{"test-append-access", "test-append-secret"} // may not delete from Bucket
)

// Location returns the location of s3://BUCKET/PREFIX at an endpoint.
func (c Credentials) Location(endpoint, url string) objects.Location {
	return objects.Location{URL: url, Endpoint: endpoint, AccessKey: c.AccessKey, SecretKey: c.SecretKey}
}

// Environment returns the variables that direct a program to an endpoint. They override the
// user's own AWS settings.
func (c Credentials) Environment(endpoint string) []string {
	return []string{
		"AWS_ACCESS_KEY_ID=" + c.AccessKey, "AWS_SECRET_ACCESS_KEY=" + c.SecretKey, "AWS_SESSION_TOKEN=",
		"AWS_ENDPOINT_URL=" + endpoint, "AWS_ENDPOINT_URL_S3=", "AWS_REGION=us-east-1", "AWS_DEFAULT_REGION=us-east-1",
		"AWS_PROFILE=", "AWS_CA_BUNDLE=", "AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
	}
}

const identities = `{"identities": [
  {"name": "admin", "credentials": [{"accessKey": %q, "secretKey": %q}], "actions": ["Admin"]},
  {"name": "append", "credentials": [{"accessKey": %q, "secretKey": %q}], "actions": ["Read", "Write", "List"]}
]}`

// denyDelete is the bucket policy for AppendOnly. The action Write alone would allow deletion.
const denyDelete = `{"Version": "2012-10-17", "Statement": [{
  "Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::` + Bucket + `/*",
  "Condition": {"StringEquals": {"aws:username": "append"}}
}]}`

// Server is a SeaweedFS process.
type Server struct {
	Endpoint string        // http://127.0.0.1:PORT
	Client   *minio.Client // with the Admin credentials

	command *exec.Cmd
	sockets []string      // which SeaweedFS always creates in /tmp
	done    chan struct{} // closed when the process has ended
}

// Run starts a server for a test, or skips the test if SeaweedFS is not installed.
func Run(t testing.TB) *Server {
	t.Helper()
	s, err := Start(t.Context(), t.TempDir())
	if errors.Is(err, ErrNotInstalled) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Stop)
	return s
}

// Start starts a server that keeps its data and its log in dir, and waits until it is ready.
func Start(ctx context.Context, dir string) (*Server, error) {
	if _, err := exec.LookPath("weed"); err != nil {
		return nil, ErrNotInstalled
	}
	config := fmt.Sprintf(identities, Admin.AccessKey, Admin.SecretKey, AppendOnly.AccessKey, AppendOnly.SecretKey)
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, "s3.json"), []byte(config), 0o600)); err != nil {
		return nil, err
	}
	s := &Server{done: make(chan struct{})}
	args, address, err := s.arguments()
	if err != nil {
		return nil, err
	}
	s.Endpoint = "http://" + address
	s.Client, err = minio.New(address, &minio.Options{
		Creds: credentials.NewStaticV4(Admin.AccessKey, Admin.SecretKey, ""), Region: "us-east-1", MaxRetries: 1,
	})
	if err != nil {
		return nil, err
	}
	log := filepath.Join(dir, "weed.log")
	if err := s.launch(dir, log, args); err != nil {
		return nil, err
	}
	if err := s.awaitReady(ctx); err != nil {
		s.Stop()
		text, _ := os.ReadFile(log)
		return nil, fmt.Errorf("SeaweedFS did not start: %w\n%s", err, text[max(0, len(text)-2000):])
	}
	return s, nil
}

// arguments returns a command line with free ports, and the address of the S3 service.
func (s *Server) arguments() (args []string, address string, err error) {
	args = strings.Fields(`-logtostderr server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.peers=none
		-master.telemetry=false -master.volumeSizeLimitMB=4096 -volume.max=1000 -volume.minFreeSpace=0
		-filer -filer.localSocket=filer.sock -s3 -s3.config=s3.json -s3.localSocket=s3.sock -s3.port.iceberg=0`)
	for _, service := range []string{"master", "volume", "filer", "s3"} {
		port, err := ports.Free()
		if err != nil {
			return nil, "", err
		}
		args = append(args, fmt.Sprintf("-%s.port=%d", service, port), fmt.Sprintf("-%s.port.grpc=%d", service, port+1))
		s.sockets = append(s.sockets, fmt.Sprintf("/tmp/seaweedfs-%s-grpc-%d.sock", service, port+1))
		address = ports.Local(port)
	}
	return args, address, nil
}

func (s *Server) launch(dir, logPath string, args []string) error {
	log, err := os.Create(logPath)
	if err != nil {
		return err
	}
	defer log.Close()
	s.command = exec.Command("weed", args...)
	s.command.Dir, s.command.Stdout, s.command.Stderr = dir, log, log
	// The environment is not inherited, because SeaweedFS would adopt the user's AWS credentials.
	s.command.Env = []string{"HOME=" + dir, "WEED_MASTER_VOLUME_GROWTH_COPY_1=1"}
	s.command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := s.command.Start(); err != nil {
		return err
	}
	go func() {
		defer close(s.done)
		_ = s.command.Wait()
	}()
	return nil
}

// awaitReady waits until an object can be stored, which needs all services of the process.
func (s *Server) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		_ = s.Client.MakeBucket(ctx, Bucket, minio.MakeBucketOptions{})
		err := s.Overwrite(ctx, Bucket, "ready", make([]byte, 4096))
		if err == nil {
			// A new server accepts one write, and delays the next until it has run for about 15 s.
			return errors.Join(s.Overwrite(ctx, Bucket, "ready", make([]byte, 4096)), s.Client.SetBucketPolicy(ctx, Bucket, denyDelete))
		}
		if ctx.Err() != nil {
			return err
		}
		if !retry.Wait(s.done, 100*time.Millisecond) {
			return errors.New("the process ended")
		}
	}
}

// Stop kills the server.
func (s *Server) Stop() {
	_ = s.command.Process.Kill()
	<-s.done
	for _, socket := range s.sockets {
		os.Remove(socket)
	}
}

// CreateLockedBucket creates a bucket whose objects are locked in compliance mode for one day.
func (s *Server) CreateLockedBucket(ctx context.Context, name string) error {
	if err := s.Client.MakeBucket(ctx, name, minio.MakeBucketOptions{ObjectLocking: true}); err != nil {
		return err
	}
	return s.Client.SetObjectLockConfig(ctx, name, new(minio.Compliance), new(uint(1)), new(minio.Days))
}

// Overwrite stores an object whether it exists or not.
func (s *Server) Overwrite(ctx context.Context, bucket, key string, data []byte) error {
	_, err := s.Client.PutObject(ctx, bucket, key, bytes.NewReader(data), int64(len(data)),
		minio.PutObjectOptions{DisableMultipart: true, DisableContentSha256: true, SendContentMd5: true})
	return err
}
