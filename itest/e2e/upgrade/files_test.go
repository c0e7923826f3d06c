//go:build e2e

package upgrade

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/mounts"
)

// mount is the cluster, mounted in a namespace of its own by the host's program.
type mount struct {
	t      *testing.T
	ns     *mounts.Namespace
	dir    string
	prefix string // of each script
}

func (h *host) mount() *mount {
	h.t.Helper()
	ns, err := mounts.New()
	if errors.Is(err, mounts.ErrUnavailable) {
		h.t.Skip(err)
	}
	h.must(err)
	h.t.Cleanup(func() { _ = ns.Close() })            // the cluster may be gone, and the mount with it
	root, err := filepath.EvalSymlinks(h.daemons.Dir) // the namespace has another current directory
	h.must(err)
	scratch := h.t.TempDir()
	m := &mount{t: h.t, ns: ns, dir: filepath.Join(scratch, "mnt"),
		prefix: "set -e; export PSTORAGE_ROOT=" + root + "; P=" + h.binary + "; T=" + scratch + "\n"}
	h.must(os.Mkdir(m.dir, 0o755))
	server, err := cluster.Start(eventually.Context(h.t), "mount", filepath.Join(scratch, "mount.log"), []string{"PSTORAGE_ROOT=" + root},
		append(ns.Enter(), h.binary, "-c", cluster.Name, "mount", m.dir, "--foreground")...)
	h.must(err)
	h.t.Cleanup(func() {
		server.Kill()
		if log, _ := os.ReadFile(server.Log()); h.t.Failed() {
			h.t.Logf("mount by %s:\n%s", h.binary, log)
		}
	})
	return m
}

func (m *mount) run(script string) string {
	m.t.Helper()
	out, err := m.ns.Run(eventually.Context(m.t), m.dir, m.prefix+script)
	if err != nil {
		m.t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

const diskSnapshot = "{11111111-2222-3333-4444-555555555555}"

// populate creates one of each kind of file, and a ploop disk with a snapshot.
func (m *mount) populate() {
	m.run(`mkdir -m 750 files; cd files
		echo small >small; chown 12:34 small; chmod 640 small; touch -d @1000000000 small
		yes large | head -c 300001 >large; sync large; $P -c ` + cluster.Name + ` snapshot create files/large --name before
		echo appended >>large; sync large; ln -s large link
		yes disk | head -c 1500000 >$T/disk.raw; truncate -s 4M $T/disk.raw; mkdir disk
		$P convert $T/disk.raw $PWD/disk/DiskDescriptor.xml
		$P ploop snapshot -u '` + diskSnapshot + `' $PWD/disk/DiskDescriptor.xml`)
}

// verify checks what populate created, and that the directory can still be changed.
func (m *mount) verify() {
	m.t.Helper()
	const want = "750\n12:34 640 1000000000\nsmall\nlarge"
	have := m.run(`cd files; stat -c %a .; stat -c '%u:%g %a %Y' small; cat small; readlink link
		{ yes large | head -c 300001; echo appended; } | cmp - large
		$P -c ` + cluster.Name + ` convert volume:files/large@before $T/before.raw >/dev/null 2>&1; yes large | head -c 300001 | cmp -n 300001 - $T/before.raw
		yes disk | head -c 1500000 >$T/want.raw; truncate -s 4M $T/want.raw
		for state in '' '@` + diskSnapshot + `'; do
			$P convert "$PWD/disk/DiskDescriptor.xml$state" $T/have.raw >/dev/null 2>&1; cmp $T/want.raw $T/have.raw; rm $T/have.raw
		done
		echo new >new; mv new renamed; grep -qx new renamed; rm renamed`)
	if have != want {
		m.t.Errorf("files:\n%s\nwant:\n%s", have, want)
	}
}
