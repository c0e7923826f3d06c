//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/itest/harness/cluster"
)

// remount unmounts, and mounts again with further arguments.
func (h *mountHost) remount(args ...string) {
	h.t.Helper()
	h.wants("cd / && umount "+h.dir, "")
	at := cluster.Local(h.ns.Enter()...)
	if _, err := h.c.RunAt(newContext(h.t), at, append([]string{"mount", h.dir}, args...)...); err != nil {
		h.t.Fatal(err)
	}
}

// A mount's cache shows what the cluster has, whoever has changed it and however. Without
// checksums, nothing hides a wrong block.
func TestAMountWithACacheShowsNoOldByte(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Servers: 2})
	one, other := newMountHost(t, c), newMountHost(t, c)
	file := filepath.Join(t.TempDir(), "cache")
	one.wants("cat .pstorage.info/read_cache_info", "")
	one.remount("-o", "cache="+file+",cachesize=64,cachechksum=n")
	one.wants("cat .pstorage.info/read_cache_info",
		"path            : "+file+"\nmain  size (Mb) : 56\nboot  size (Mb) : 8\nblock size (Kb) : 64\nchecksum        : disabled")
	fill := func(text string) string {
		return "yes " + text + " | head -c 1M | dd of=disk bs=1M iflag=fullblock conv=notrunc,fsync status=none"
	}
	const look = "cat disk disk disk | tr '\\0' '\\n' | sort -u | tr -d '\\n'"
	one.wants(fill("a")+" && "+look+" && grep -ac -m1 '^a$' "+file, "a1")
	other.wants(fill("b"), "")
	one.wants(look, "b")
	one.wants("truncate -s 0 disk && truncate -s 1M disk && "+look, "")
	one.wants(fill("c")+" && "+look+" && fallocate -p -l 1M disk && "+look, "c")
	one.wants(fill("d")+" && "+look, "d")
	one.remount("-C", file, "-S")
	other.wants(fill("e"), "")
	one.wants(look, "e")

	precious := filepath.Join(t.TempDir(), "precious")
	must(t, os.WriteFile(precious, []byte("no cache"), 0o600))
	one.remount("-C", precious, "-R", "64")
	one.wants("cat .pstorage.info/read_cache_info "+precious+" && "+look, "no cachee")
}

// The cache of targetd outlives a stop, and neither a crash nor a switch to a snapshot.
func TestTargetdKeepsItsCacheOverACleanStop(t *testing.T) {
	t.Parallel()
	need(t, "qemu-io")
	ctx := newContext(t)
	c := newCluster(t, cluster.Options{Servers: 2, Metrics: true, Targets: []string{"-C", filepath.Join(t.TempDir(), "cache"), "-R", "64"}})
	run := func(args ...string) {
		t.Helper()
		_, err := c.Run(ctx, args...)
		must(t, err)
	}
	do := func(command string) {
		t.Helper()
		out, err := exec.CommandContext(ctx, "qemu-io", "-f", "raw", "-c", command, c.NBD("v")).CombinedOutput()
		if err != nil || strings.Contains(string(out), "failed") {
			t.Fatalf("%s: %v: %s", command, err, out)
		}
	}
	metric := func(name string) float64 {
		t.Helper()
		n, err := c.Targets.Metric(ctx, "pstorage_read_cache_"+name)
		must(t, err)
		return n
	}
	const hits = `read_bytes_total{result="hit"}`
	warm := func(pattern int) {
		t.Helper()
		for before, tries := metric(hits), 0; metric(hits) < before+64<<10; tries++ {
			if do(fmt.Sprintf("read -P %d 1M 64k", pattern)); tries == 20 {
				t.Fatal("the cache serves nothing")
			}
		}
	}
	run("create", "v", "-s", "64M")
	do("write -P 1 1M 64k")
	run("snapshot", "create", "v", "--name", "first")
	do("write -P 2 1M 64k")
	warm(2)
	_, err := c.Targets.Stop()
	must(t, errors.Join(err, c.StartTargets(ctx)))
	if do("read -P 2 1M 64k"); metric(hits) != 64<<10 {
		t.Errorf("after a clean stop the cache has served %v bytes", metric(hits))
	}
	must(t, c.SwitchSnapshot(ctx, "/v", "first"))
	warm(1)
	c.Targets.Kill()
	must(t, c.StartTargets(ctx))
	if used, up := metric("used_bytes"), metric("up"); used != 0 || up != 1 {
		t.Errorf("after a crash: %v bytes, up %v", used, up)
	}
	do("read -P 1 1M 64k")
}

func TestRequiredEncryptionRefusesANewCacheInAPlainDirectory(t *testing.T) {
	t.Parallel()
	ctx := newContext(t)
	file := filepath.Join(t.TempDir(), "cache")
	c := newCluster(t, cluster.Options{Servers: 1, Metrics: true, Targets: []string{"-C", file, "-R", "64"}})
	_, err := c.Run(ctx, "set-config", "encryption.required=1")
	must(t, err)
	_, err = c.Targets.Stop()
	must(t, errors.Join(err, c.StartTargets(ctx)))
	if up, err := c.Targets.Metric(ctx, "pstorage_read_cache_up"); err != nil || up != 1 {
		t.Errorf("with an existing cache: up %v, %v", up, err)
	}

	_, err = c.Targets.Stop()
	must(t, errors.Join(err, os.Remove(file), c.StartTargets(ctx)))
	if _, err := os.Stat(file); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the new cache file: %v, want none", err)
	}
	log, err := os.ReadFile(c.Targets.Log())
	if err != nil || !strings.Contains(string(log), "the cluster requires encryption") {
		t.Errorf("the log gives no reason: %v\n%s", err, log)
	}
}
