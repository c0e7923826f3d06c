package csi

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"

	"pstorage/internal/retry"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/csi"
)

// csiPatience limits each wait of the CSI trials, which also run in an emulated guest.
const csiPatience = 3 * time.Minute

func (j *runner) sanityProgram(ctx context.Context) (string, error) {
	if j.CSI.Sanity != "" {
		return filepath.Abs(j.CSI.Sanity)
	}
	return csi.BuildSanity(ctx, j.Dir)
}

// csiSite is a cluster that requires authentication, with a CSI controller.
type csiSite struct {
	*cluster.Cluster
	controller *csi.Driver
	nodeToken  string
	cleanups   []func() error
}

// withCSI runs a trial. The controller has only the admin role, and nodes have only the client
// role.
func (j *runner) withCSI(ctx context.Context, o cluster.Options, trial func(*csiSite) (string, error)) (said string, err error) {
	o.Servers, o.Closed = 1, true
	s := &csiSite{}
	if s.Cluster, err = cluster.New(ctx, j.Binary, j.Dir, o); err != nil {
		return "", err
	}
	defer func() {
		for _, v := range slices.Backward(s.cleanups) {
			err = errors.Join(err, v())
		}
		err = errors.Join(err, s.Stop())
	}()
	if s.nodeToken, err = s.Run(ctx, "make-token", "--reusable", "--roles", "client"); err != nil {
		return "", err
	}
	token, err := s.Run(ctx, "make-token", "--roles", "admin")
	if err != nil {
		return "", err
	}
	host, err := s.host("controller", token)
	if err != nil {
		return "", err
	}
	if s.controller, err = host.StartDriver(ctx, "--services", "controller"); err != nil {
		return "", err
	}
	if err := csiEventually(ctx, func() error { return errorOnly(s.controller.GetCapacity(ctx, &spec.GetCapacityRequest{})) }); err != nil {
		return "", err
	}
	return trial(s)
}

func (s *csiSite) host(name, token string) (*csi.Host, error) {
	h, err := csi.NewHost(s.Cluster, name, token)
	if err == nil {
		s.cleanups = append(s.cleanups, h.Close)
	}
	return h, err
}

func errorOnly(_ any, err error) error { return err }

// csiEventually repeats a call as an orchestrator would.
func csiEventually(ctx context.Context, call func() error) error {
	for end := time.Now().Add(csiPatience); ; {
		if err := call(); err == nil || time.Now().After(end) || retry.Sleep(ctx, 200*time.Millisecond) != nil {
			return err
		}
	}
}

// csiSanity runs all of csi-sanity, with file systems and with raw block volumes.
func (j *runner) csiSanity(ctx context.Context) (string, error) {
	program, err := j.sanityProgram(ctx)
	if err != nil {
		return "", err
	}
	return j.withCSI(ctx, cluster.Options{}, func(s *csiSite) (string, error) {
		n, err := s.node(ctx, "node1", j.CSI.Device)
		if err != nil {
			return "", err
		}
		var said []string
		var result csi.SanityResult
		for _, access := range []string{"mount", "block"} {
			if result, err = csi.RunSanity(ctx, program, j.Dir, s.controller, n.Driver, "-csi.testvolumeaccesstype", access); err != nil {
				return "", fmt.Errorf("access type %s: %w", access, err)
			}
			said = append(said, fmt.Sprintf("%d passed and %d skipped with access type %s", result.Passed, len(result.Skipped), access))
		}
		return fmt.Sprintf("%s devices: %s\n      skipped: %s", j.CSI.Device, strings.Join(said, ", "), strings.Join(result.Skipped, "\n      skipped: ")), nil
	})
}

// guestCSI runs the other CSI trials in a guest, whose kernel has NBD.
func (j *runner) guestCSI(ctx context.Context) (string, error) {
	sanity, err := j.sanityProgram(ctx)
	if err != nil {
		return "", err
	}
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	script := filepath.Join(j.Dir, "csi.sh")
	text := fmt.Sprintf("modprobe -a fuse loop && ./%s -binary %s -csi-sanity %s -csi-device nbd -only '^csi-(sanity|nodes)$' ||\n"+
		"{ tail -n 30 /tmp/pstorage-judge-*/*csi*.log; dmesg | tail -n 20; false; }\n", filepath.Base(self), filepath.Base(j.Binary), filepath.Base(sanity))
	if err := os.WriteFile(script, []byte(text), 0o644); err != nil {
		return "", err
	}
	guest := exec.CommandContext(ctx, "unshare", "--net", "itest/acceptance/guest/vm", "run", "-f", self, "-f", j.Binary, "-f", sanity, script)
	guest.Env = append(os.Environ(), "GUEST_LIMIT=3600", "GUEST_MEMORY=1536")
	out, err := guest.CombinedOutput()
	said := "\n      " + strings.ReplaceAll(strings.TrimSpace(strings.ReplaceAll(string(out), "\r", "")), "\n", "\n      ")
	if err != nil {
		return "", fmt.Errorf("%w%s", err, said)
	}
	return said, nil
}
