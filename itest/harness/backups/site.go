// Package backups drives the backup commands of the real program against SeaweedFS: with faults,
// beside restic, and under PostgreSQL. The acceptance tests run these workloads in full, and
// itest/e2e runs a short one.
package backups

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pstorage/admin/views"
	"pstorage/backup/objects"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/s3"
)

const (
	mib      = 1 << 20
	password = "test-repository-password"
)

// secrets must not appear in any output.
var secrets = []string{password, s3.Admin.SecretKey, s3.AppendOnly.SecretKey}

// Site is a cluster and an S3 server.
type Site struct {
	Cluster *cluster.Cluster
	Server  *s3.Server
	dir     string
}

// NewSite starts both, with all files in dir.
func NewSite(ctx context.Context, binary, dir string, o cluster.Options) (s *Site, err error) {
	s = &Site{dir: dir}
	if s.Server, err = s3.Start(ctx, filepath.Join(dir, "s3")); err != nil {
		return nil, err
	}
	if err = os.WriteFile(s.passwordFile(), []byte(password+"\n"), 0o600); err == nil {
		s.Cluster, err = newCluster(ctx, binary, filepath.Join(dir, "cluster"), o)
	}
	if err != nil {
		s.Server.Stop()
		return nil, err
	}
	return s, nil
}

func newCluster(ctx context.Context, binary, dir string, o cluster.Options) (*cluster.Cluster, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	return cluster.New(ctx, binary, dir, o)
}

// Stop stops the cluster and the server.
func (s *Site) Stop() error {
	defer s.Server.Stop()
	return s.Cluster.Stop()
}

// replaceCluster kills the cluster, deletes all of its files, and starts a new one.
func (s *Site) replaceCluster(ctx context.Context, o cluster.Options) error {
	for _, p := range s.Cluster.Processes() {
		p.Kill()
	}
	if err := os.RemoveAll(s.Cluster.Dir); err != nil {
		return err
	}
	c, err := newCluster(ctx, s.Cluster.Binary, filepath.Join(s.dir, "new-cluster"), o)
	if err == nil {
		s.Cluster = c
	}
	return err
}

func (s *Site) passwordFile() string { return filepath.Join(s.dir, "password") }

func (s *Site) createVolume(ctx context.Context, name string, size int64) error {
	_, err := s.Cluster.Run(ctx, "create", name, "-s", fmt.Sprint(size))
	return err
}

func (s *Site) deleteVolume(ctx context.Context, name string) error {
	_, err := s.Cluster.Run(ctx, "delete", name, "--yes")
	return err
}

// repository is the access to a repository that a command gets. Tests modify copies of it.
type repository struct {
	site           *Site
	bucket, prefix string
	endpoint       string
	user           s3.Credentials
	passwordFile   string
}

func (s *Site) repository(prefix string) repository {
	return repository{s, s3.Bucket, prefix, s.Server.Endpoint, s3.Admin, s.passwordFile()}
}

func (r repository) url() string { return "s3://" + r.bucket + "/" + r.prefix }

// store returns the repository's objects, with all rights and without a proxy.
func (r repository) store() (objects.Store, error) {
	return objects.Open(s3.Admin.Location(r.site.Server.Endpoint, r.url()))
}

// command returns "pstorage backup" with arguments.
func (r repository) command(ctx context.Context, args ...string) *exec.Cmd {
	return r.program(ctx, slices.Concat([]string{"backup"}, args, []string{"--repo", r.url(), "--password-file", r.passwordFile})...)
}

// program returns a pstorage command that has the S3 credentials in its environment.
func (r repository) program(ctx context.Context, args ...string) *exec.Cmd {
	c := r.site.Cluster
	command := newCommand(ctx, c.Binary, append([]string{"-c", cluster.Name}, args...)...)
	command.Env = slices.Concat(os.Environ(), r.user.Environment(r.endpoint), []string{"PSTORAGE_ROOT=" + c.Dir})
	return command
}

// run runs a backup command and returns its standard output.
func (r repository) run(ctx context.Context, args ...string) ([]byte, error) {
	return output(r.command(ctx, args...))
}

func (r repository) do(ctx context.Context, args ...string) error {
	_, err := r.run(ctx, args...)
	return err
}

// backups runs a command that prints a list of backups.
func (r repository) backups(ctx context.Context, args ...string) (list []views.Backup, _ error) {
	out, err := r.run(ctx, append(args, "--json")...)
	if err != nil {
		return nil, err
	}
	return list, json.Unmarshal(out, &list)
}

// create backs up one volume.
func (r repository) create(ctx context.Context, volume string) (views.Backup, error) {
	list, err := r.backups(ctx, "create", volume)
	if err == nil && len(list) != 1 {
		err = fmt.Errorf("backup create reported %d backups of %s", len(list), volume)
	}
	if err != nil {
		return views.Backup{}, err
	}
	return list[0], nil
}

// refuses checks that a command fails with a message that contains text.
func (r repository) refuses(ctx context.Context, text string, args ...string) error {
	err := r.do(ctx, args...)
	if f, failed := errors.AsType[*failure](err); !failed || !strings.Contains(f.message, text) {
		return fmt.Errorf("backup %s must fail with %q, but its result is: %v", strings.Join(args, " "), text, err)
	}
	return nil
}

func newCommand(ctx context.Context, program string, args ...string) *exec.Cmd {
	command := exec.CommandContext(ctx, program, args...)
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return command
}

// failure is the error of a program that has reported an error and exited.
type failure struct {
	command *exec.Cmd
	message string
}

func (f *failure) Error() string {
	return fmt.Sprintf("%v: %v: %s", f.command, f.command.ProcessState, f.message)
}

// output runs a command and returns its standard output. A panic, a signal and a printed secret are
// errors, but not of type failure.
func output(command *exec.Cmd) ([]byte, error) {
	var stdout, stderr bytes.Buffer
	command.Stdout, command.Stderr = &stdout, &stderr
	err := command.Run()
	message := strings.TrimSpace(stderr.String())
	for _, secret := range secrets {
		if strings.Contains(command.String()+stdout.String()+message, secret) {
			return nil, fmt.Errorf("%v revealed the secret %s", command, secret)
		}
	}
	switch exit, _ := errors.AsType[*exec.ExitError](err); {
	case err == nil:
		return stdout.Bytes(), nil
	case exit != nil && exit.Exited() && !strings.Contains(message, "goroutine "):
		return stdout.Bytes(), &failure{command, message}
	}
	return nil, fmt.Errorf("%v: %w: %s", command, err, message)
}

// steps runs functions until one fails.
func steps(all ...func() error) error {
	for _, step := range all {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}
