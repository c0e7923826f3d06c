//go:build e2e

package e2e

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/hosts"
	"pstorage/itest/harness/workload"
)

// binary is the program under test, built once.
var binary string

func TestMain(m *testing.M) { os.Exit(cluster.WithProgram(&binary, m.Run)) }

func newContext(t *testing.T) context.Context { return eventually.Context(t) }

// fullOrShort returns a value for a full run, or a smaller one for a short run.
func fullOrShort[T any](full, short T) T {
	if testing.Short() {
		return short
	}
	return full
}

// need skips the test if a program is not installed.
func need(t *testing.T, programs ...string) {
	t.Helper()
	if err := workload.Need(programs...); err != nil {
		t.Skip(err)
	}
}

// must fails the test unless err is nil. It skips the test if a workload reports a missing tool.
func must(t *testing.T, err error) {
	t.Helper()
	switch {
	case errors.Is(err, workload.ErrTool):
		t.Skip(err)
	case err != nil:
		t.Fatal(err)
	}
}

// newCluster starts a cluster of processes, and stops it when the test ends.
func newCluster(t *testing.T, o cluster.Options) *cluster.Cluster {
	t.Helper()
	c, err := cluster.New(newContext(t), binary, t.TempDir(), o)
	hosts.Require(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.Logs())
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// newUp starts a cluster in one process. It stops it when the test ends, if the test has not done
// so.
func newUp(t *testing.T, args ...string) *cluster.Up {
	t.Helper()
	return newUpIn(t, filepath.Join(t.TempDir(), "data"), args...)
}

func newUpIn(t *testing.T, dir string, args ...string) *cluster.Up {
	t.Helper()
	u, err := cluster.StartUp(newContext(t), binary, dir, args...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if !u.Ended() {
			if _, err := u.Stop(); err != nil {
				t.Error(err)
			}
		}
	})
	return u
}

func itoa(n int64) string { return strconv.FormatInt(n, 10) }
