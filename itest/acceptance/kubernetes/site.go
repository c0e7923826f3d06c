package kubernetes

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/hosts"
)

// The trials run in the root of the repository.
const (
	chartDir   = "admin/csi/chart"
	imageBuild = "admin/csi/image/build"
	scriptDir  = "itest/acceptance/kubernetes"
	guestDir   = "itest/acceptance/guest"
)

// stepTimeout only catches steps that hang. The machine may be busy, and a guest is emulated.
const stepTimeout = 8 * time.Minute

// Options tell a trial where its files are. All paths are absolute.
type Options struct {
	Binary   string // of pstorage
	Programs string // has bin with Kubernetes and the sidecars, and crd with the snapshot CRDs
	Dir      string // receives all files of the trial
}

// site is a Kubernetes cluster with a pstorage cluster.
type site struct {
	Options
	net     *hosts.Net
	storage *cluster.Cluster
	disks   []string           // the mount points of its disks
	daemons []*cluster.Process // of the control plane
	nodes   []*cluster.Process
	guest   *cluster.Shell    // the node that is a guest, or nil
	sums    map[string]string // the checksum of the data in each claim
}

// step is a part of a trial. Its result is printed.
type step struct {
	name string
	run  func(context.Context) (string, error)
}

// run runs the steps in order. After a failure, it saves the state of the cluster.
func (s *site) run(ctx context.Context, steps []step) error {
	for _, step := range steps {
		began := time.Now()
		limited, cancel := context.WithTimeout(ctx, stepTimeout)
		result, err := step.run(limited)
		cancel()
		if err != nil {
			s.saveState(context.WithoutCancel(ctx))
			return fmt.Errorf("%s: %w", step.name, err)
		}
		fmt.Printf("      %s (%.0f s): %s\n", step.name, time.Since(began).Seconds(), result)
	}
	return nil
}

func (s *site) saveState(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	state, _ := s.kubectl(ctx, "get", "-A", "-o", "wide", "nodes,pods,pvc,pv,volumeattachments,volumesnapshots,events")
	_ = os.WriteFile(s.path("state.log"), []byte(state), 0o644)
}

// newSite creates the network for a number of nodes. Close must be called.
func newSite(o Options, nodes int) (*site, error) {
	for _, name := range slices.Concat(controlPrograms, nodePrograms, networkPlugins, sidecars) {
		if _, err := os.Stat(filepath.Join(o.Programs, "bin", name)); err != nil {
			return nil, fmt.Errorf("a program is missing (see docs/internals/acceptance.md): %w", err)
		}
	}
	net, err := hosts.New(1 + nodes)
	return &site{Options: o, net: net, sums: map[string]string{}}, err
}

// Close ends all processes, the nodes first.
func (s *site) Close() error {
	if s.guest != nil {
		s.guest.Kill()
	}
	for _, node := range s.nodes {
		s.stopNode(node)
	}
	for _, daemon := range slices.Backward(s.daemons) {
		daemon.Kill()
	}
	defer s.net.Close()
	return s.stopStorage()
}

func (s *site) path(names ...string) string {
	return filepath.Join(append([]string{s.Dir}, names...)...)
}

func (s *site) program(name string) string { return filepath.Join(s.Programs, "bin", name) }

func (s *site) control() *hosts.Host { return s.net.Host(0) }

// output runs a command and returns its standard output.
func output(ctx context.Context, env []string, input string, line ...string) (string, error) {
	command := exec.CommandContext(ctx, line[0], line[1:]...)
	command.Env = append(os.Environ(), env...)
	command.Stdin = strings.NewReader(input)
	var problem strings.Builder
	command.Stderr = &problem
	out, err := command.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", strings.Join(line, " "), err, strings.TrimSpace(string(out)+problem.String()))
	}
	return strings.TrimSpace(string(out)), err
}

// await repeats check until it succeeds. If ctx ends first, it returns the last complete error.
func await(ctx context.Context, check func() error) error {
	return eventually.Poll(ctx, time.Second, check)
}

// inOrder calls the functions until one fails.
func inOrder(ctx context.Context, calls ...func(context.Context) error) error {
	for _, call := range calls {
		if err := call(ctx); err != nil {
			return err
		}
	}
	return nil
}
