package cluster

import (
	"context"
	"os"
	"path/filepath"
	"strings"
)

// FrontEnd is a further host on the loopback that runs targetd. It has its own name, identity and,
// in a closed cluster, certificate.
type FrontEnd struct {
	*Process
	Host   string // the host's name
	Binary string // of the daemon; commands use the cluster's
	root   string
	c      *Cluster
}

// AddFrontEnd prepares a host. Start starts its daemon, and the cluster's Stop ends it.
func (c *Cluster) AddFrontEnd(ctx context.Context, host string) (*FrontEnd, error) {
	f := &FrontEnd{Host: host, Binary: c.Binary, root: filepath.Join(c.Dir, host), c: c}
	settings := filepath.Join(f.root, "etc/pstorage")
	if err := os.MkdirAll(settings, 0o755); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(settings, "host_id"), []byte(host+"\n"), 0o644); err != nil {
		return nil, err
	}
	c.frontEnds = append(c.frontEnds, f)
	if c.options.Closed {
		return f, c.Join(ctx, f.root, "client,admin")
	}
	return f, nil
}

// Start starts the host's targetd on free ports.
func (f *FrontEnd) Start(ctx context.Context) (err error) {
	f.Process, err = Start(ctx, f.Host, f.root+".log", []string{"PSTORAGE_ROOT=" + f.root}, f.Binary, "-c", Name,
		"-b", strings.Join(f.c.mdsAddresses, ","), "targetd", "--nbd", loopback+":0", "--iscsi", loopback+":0")
	return err
}

// Run runs a pstorage command on the host.
func (f *FrontEnd) Run(ctx context.Context, args ...string) (string, error) {
	return f.c.RunFrom(ctx, f.root, args...)
}

// NBD returns the URI of a volume at this host.
func (f *FrontEnd) NBD(volume string) string { return NBDOf(f.Process, volume) }

// ISCSI returns the URL of a volume at this host.
func (f *FrontEnd) ISCSI(volume string) string { return iscsiOf(f.Process, volume) }
