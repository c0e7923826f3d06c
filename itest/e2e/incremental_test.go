//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/expected"
)

// incremental is a folder with backups that QEMU's tools make of a cluster's snapshots.
type incremental struct {
	t   *testing.T
	c   *cluster.Cluster
	dir string
}

// run runs a program in the folder, and returns its standard output.
func (b *incremental) run(name string, args ...string) string {
	b.t.Helper()
	cmd := exec.CommandContext(newContext(b.t), name, args...)
	cmd.Dir = b.dir
	out, err := cmd.Output()
	if err != nil {
		b.t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// extent is an entry of qemu-img map.
type extent struct {
	Start, Length int64
	Data          bool
}

// dirty lists the ranges of an NBD export that have changed since an older snapshot, as QEMU sees
// them. With a bitmap in place of the allocation, QEMU reports dirty ranges as having no data.
func (b *incremental) dirty(export, since string) (list [][2]int64) {
	b.t.Helper()
	host, port, _ := strings.Cut(strings.Split(strings.TrimPrefix(b.c.NBD(export), "nbd://"), "/")[0], ":")
	image := fmt.Sprintf("driver=nbd,server.type=inet,server.host=%s,server.port=%s,export=%s,x-dirty-bitmap=qemu:dirty-bitmap:%s", host, port, export, since)
	var all []extent
	if err := json.Unmarshal([]byte(b.run("qemu-img", "map", "--output=json", "--image-opts", image)), &all); err != nil {
		b.t.Fatal(err)
	}
	for _, e := range all {
		if !e.Data {
			list = append(list, [2]int64{e.Start, e.Length})
		}
	}
	return list
}

// back runs the manual's script, which creates an image with the changes since the image below it.
func (b *incremental) back(image, below, export, since string) error {
	b.t.Helper()
	text, err := os.ReadFile("../../docs/how-to/nbd.md")
	must(b.t, err)
	_, script, _ := strings.Cut(string(text), "#!/bin/bash\n")
	script, _, _ = strings.Cut(script, "\n\n")
	_, port, _ := strings.Cut(strings.Split(strings.TrimPrefix(b.c.NBD(export), "nbd://"), "/")[0], ":")
	cmd := exec.CommandContext(newContext(b.t), "bash", "-c", script, "incremental", export, image, since, below, port)
	cmd.Dir = b.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// same reports whether an image and an NBD export have the same bytes.
func (b *incremental) same(image, export string) bool {
	b.t.Helper()
	cmd := exec.CommandContext(newContext(b.t), "qemu-img", "compare", "-f", "qcow2", "-F", "raw", image, b.c.NBD(export))
	cmd.Dir = b.dir
	out, err := cmd.CombinedOutput()
	if err != nil && !strings.Contains(string(out), "mismatch") {
		b.t.Fatalf("compare %s with %s: %v\n%s", image, export, err, out)
	}
	return err == nil
}

func (b *incremental) write(commands ...string) {
	b.t.Helper()
	args := []string{"-f", "raw", b.c.NBD("v")}
	for _, c := range commands {
		args = append(args, "-c", c)
	}
	b.run("qemu-io", args...)
}

// A full backup of one snapshot, and incremental ones of the next, restore the newest snapshot byte
// for byte. Each increment copies only what was written, even if snapshots in between were deleted.
func TestIncrementalBackupsByQEMURestoreByteForByte(t *testing.T) {
	t.Parallel()
	need(t, "qemu-img", "qemu-io", "nbdinfo", "jq")
	c := newCluster(t, cluster.Options{})
	b := &incremental{t, c, t.TempDir()}
	command(t, c, "create", "v", "-s", "64M", "--chunk-size", "1M")
	model := expected.New(32*mib, 3)
	client := connect(t, c.NBD("v"))
	defer client.Close()
	must(t, model.Run(client, 300, nil))
	snapshot := func(name string) { command(t, c, "snapshot", "create", "v", "--name", name) }

	snapshot("one")
	b.run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", c.NBD("v@one"), "full.qcow2")
	if !b.same("full.qcow2", "v@one") {
		t.Fatal("the full backup differs")
	}
	b.write("write -P 1 1M 8k", "discard 4M 64k", "write -P 2 40M 1M")
	snapshot("between")
	b.write("write -P 3 8196k 512", "write -z -u 10M 4k", "write -P 4 63M 1M")
	snapshot("two")
	command(t, c, "resize", "v", "-s", "128M")
	b.write("write -P 5 1M 4k", "write -P 6 20M 128k", "write -P 7 100M 4k")
	snapshot("three")
	command(t, c, "snapshot", "delete", "v@between", "--yes")

	const k = 1 << 10
	want := [][2]int64{{mib, 8 * k}, {4 * mib, 64 * k}, {8196 * k, 4 * k}, {10 * mib, 4 * k}, {40 * mib, mib}, {63 * mib, mib}}
	if got := b.dirty("v@two", "one"); !slices.Equal(got, want) {
		t.Errorf("dirty since one: %d, want %d", got, want)
	}
	must(t, b.back("two.qcow2", "full.qcow2", "v@two", "one"))
	must(t, b.back("three.qcow2", "two.qcow2", "v@three", "two"))
	if b.back("none.qcow2", "full.qcow2", "v@three", "between") == nil {
		t.Error("a backup since a deleted snapshot has succeeded")
	}
	for image, export := range map[string]string{"full.qcow2": "v@one", "two.qcow2": "v@two", "three.qcow2": "v@three"} {
		if !b.same(image, export) {
			t.Errorf("%s restores to something else than %s", image, export)
		}
	}
	if b.same("full.qcow2", "v@two") || b.same("two.qcow2", "v@three") {
		t.Error("nothing has changed between the snapshots")
	}
	if info, err := os.Stat(filepath.Join(b.dir, "three.qcow2")); err != nil || info.Size() > mib {
		t.Errorf("the last backup: %+v, %v", info, err)
	}
	command(t, c, "snapshot", "delete", "v@one", "--yes")
	if out := b.run("nbdinfo", c.NBD("v@three")); !strings.Contains(out, "qemu:dirty-bitmap:two") || strings.Contains(out, ":one") {
		t.Errorf("the contexts of v@three are not named: %s", out)
	}
	for since, want := range map[string]bool{"two": true, "one": false, "between": false} {
		out, err := exec.CommandContext(newContext(t), "nbdinfo", "--map=pstorage:changed:"+since, c.NBD("v@three")).CombinedOutput()
		if (err == nil) != want {
			t.Errorf("changes since %s: %v, %s", since, err, out)
		}
	}
}
