package trial

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"pstorage/itest/harness/cluster"
)

// Measured starts a cluster that serves metrics.
func (e *Env) Measured(ctx context.Context, servers int, replicas string) (*cluster.Cluster, error) {
	return cluster.New(ctx, e.Binary, e.Dir, cluster.Options{Servers: servers, Replicas: replicas, Metrics: true, Journal: e.Journal})
}

// Up starts a cluster in one process with a volume v.
func (e *Env) Up(ctx context.Context, bytes int64, args ...string) (*cluster.Up, error) {
	args = append([]string{"--volume", "v=" + strconv.FormatInt(bytes, 10)}, args...)
	return cluster.StartUp(ctx, e.Binary, filepath.Join(e.Dir, "data"), args...)
}

// Processes starts a cluster of processes with a volume v.
func (e *Env) Processes(ctx context.Context, bytes int64) (*cluster.Cluster, error) {
	c, err := cluster.New(ctx, e.Binary, e.Dir, cluster.Options{})
	if err != nil {
		return nil, err
	}
	if _, err := c.Run(ctx, "create", "v", "-s", strconv.FormatInt(bytes, 10)); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

// StopUp stops the cluster. It returns an error if the cluster did not stop in time.
func StopUp(u *cluster.Up, err error) error {
	took, stopErr := u.Stop()
	if stopErr == nil && took > 5*time.Second {
		stopErr = fmt.Errorf("SIGTERM took %v", took)
	}
	return errors.Join(err, stopErr)
}

// StopProcess stops a process, and adds its error to err.
func StopProcess(p *cluster.Process, err error) error {
	_, stopErr := p.Stop()
	return errors.Join(err, stopErr)
}

// RunTail runs a command. Its error has the end of the output.
func RunTail(ctx context.Context, line ...string) error {
	out, err := exec.CommandContext(ctx, line[0], line[1:]...).CombinedOutput()
	if err == nil {
		return nil
	}
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	return fmt.Errorf("%w: %s", err, strings.Join(lines[max(0, len(lines)-15):], "\n      "))
}
