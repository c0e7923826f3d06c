package cluster

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"pstorage/itest/harness/ports"
)

// Up is a running `pstorage up`.
type Up struct {
	*Process
	Dir, Binary string
	mds         string
	args        []string
}

// StartUp runs `pstorage up` on a folder, with free ports and further arguments. Its log is next to
// the folder.
func StartUp(ctx context.Context, binary, dir string, args ...string) (*Up, error) {
	mds, err := ports.FreePair()
	if err != nil {
		return nil, err
	}
	u := &Up{Dir: dir, Binary: binary, mds: mds}
	u.args = append([]string{"up", "--data", dir, "--nbd", "127.0.0.1:0", "--iscsi", "127.0.0.1:0", "--mds", mds, "--log-level", "info"}, args...)
	return u, u.Again(ctx)
}

// Again restarts it on the same folder.
func (u *Up) Again(ctx context.Context) (err error) {
	u.Process, err = Start(ctx, "up", u.Log(), nil, append([]string{u.Binary}, u.args...)...)
	if at := slices.Index(u.args, "--metrics"); at >= 0 && u.Process != nil {
		u.metrics = u.args[at+1]
	}
	return err
}

// Log returns the path of its log.
func (u *Up) Log() string { return u.Dir + ".log" }

// Run runs a pstorage command on the cluster, with some input, and returns its output.
func (u *Up) Run(ctx context.Context, input string, args ...string) (string, error) {
	command := exec.CommandContext(ctx, u.Binary, append([]string{"-b", u.mds}, args...)...)
	command.Stdin = strings.NewReader(input)
	out, err := command.CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("pstorage %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return string(out), nil
}

// MDS returns the address of the metadata server.
func (u *Up) MDS() string { return u.mds }

// NBD returns the URI of a volume.
func (u *Up) NBD(volume string) string { return u.way("nbd", "/"+volume) }

// ISCSI returns the URL of a volume.
func (u *Up) ISCSI(volume string) string { return u.way("iscsi://", ":"+volume+"/1") }

// Paths returns the URLs of a volume through all portals.
func (u *Up) Paths(volume string) (urls []string) {
	for _, way := range u.Ways {
		if strings.HasPrefix(way, "iscsi://") && strings.HasSuffix(way, ":"+volume+"/1") {
			urls = append(urls, way)
		}
	}
	return urls
}

// way returns the URI of a volume from the lines that the process has printed. In the NBD URI of a
// unix socket, the socket follows the name.
func (u *Up) way(scheme, end string) string {
	for _, way := range u.Ways {
		if name, _, _ := strings.Cut(way, "?"); strings.HasPrefix(way, scheme) && strings.HasSuffix(name, end) {
			return way
		}
	}
	return ""
}
