package csi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// BuildSanity builds csi-sanity in a directory, and returns its path. The tool has its own module,
// which keeps its dependencies out of the product.
func BuildSanity(ctx context.Context, dir string) (string, error) {
	root, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}").Output()
	if err != nil {
		return "", fmt.Errorf("go list: %w", err)
	}
	program := filepath.Join(dir, "csi-sanity")
	build := exec.CommandContext(ctx, "go", "build", "-o", program, "github.com/kubernetes-csi/csi-test/v5/cmd/csi-sanity")
	build.Dir, build.Env = filepath.Join(strings.TrimSpace(string(root)), "itest/csisanity"), append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("cannot build csi-sanity: %w\n%s", err, out)
	}
	return program, nil
}

// SanityResult summarizes a run of csi-sanity.
type SanityResult struct {
	Passed int
	// Skipped has the tests that csi-sanity has skipped, with its reasons. It omits those that the
	// arguments have excluded.
	Skipped []string
}

// RunSanity runs csi-sanity against two drivers, which may be the same one. It keeps its files in
// dir. The error describes all tests that have failed.
func RunSanity(ctx context.Context, program, dir string, controller, node *Driver, args ...string) (SanityResult, error) {
	report, mutable := filepath.Join(dir, "sanity.json"), filepath.Join(dir, "mutable.yaml")
	if err := os.WriteFile(mutable, []byte("max-iops: \"100000\"\n"), 0o644); err != nil {
		return SanityResult{}, err
	}
	out, failure := exec.CommandContext(ctx, program, append([]string{
		"-csi.controllerendpoint", controller.Endpoint, "-csi.endpoint", node.Endpoint,
		"-csi.mountdir", filepath.Join(dir, "target"), "-csi.stagingdir", filepath.Join(dir, "staging"),
		"-csi.testvolumesize", fmt.Sprint(64 << 20), "-csi.testvolumemutableparameters", mutable,
		"-ginkgo.no-color", "-ginkgo.json-report", report}, args...)...).CombinedOutput()
	text, err := os.ReadFile(report)
	if err != nil {
		return SanityResult{}, fmt.Errorf("csi-sanity: %w\n%s", errors.Join(failure, err), out)
	}
	result, err := parseReport(text)
	return result, errors.Join(err, failure)
}

func parseReport(text []byte) (result SanityResult, err error) {
	var suites []struct {
		SpecReports []struct {
			ContainerHierarchyTexts           []string
			LeafNodeType, LeafNodeText, State string
			Failure                           struct{ Message string }
		}
	}
	if err := json.Unmarshal(text, &suites); err != nil {
		return result, err
	}
	for _, suite := range suites {
		for _, r := range suite.SpecReports {
			name := strings.Join(append(r.ContainerHierarchyTexts, r.LeafNodeText), " ")
			switch {
			case r.State == "passed" && r.LeafNodeType == "It":
				result.Passed++
			case r.State == "pending":
				result.Skipped = append(result.Skipped, name+" (disabled in csi-sanity)")
			case r.State == "skipped" && r.Failure.Message != "":
				result.Skipped = append(result.Skipped, name+" ("+r.Failure.Message+")")
			case r.State != "passed" && r.State != "skipped":
				err = errors.Join(err, fmt.Errorf("%s: %s: %s", name, r.State, r.Failure.Message))
			}
		}
	}
	return result, err
}
