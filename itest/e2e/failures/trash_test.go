//go:build e2e

package failures

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/workload"
)

// The disk has space for three of the four volumes.
func TestTheOldestEntryOfTheTrashGivesWayToAWriter(t *testing.T) {
	t.Parallel()
	const written = 128 << 20
	ctx, disk := eventually.Context(t), t.TempDir()
	mount(t, "-t", "tmpfs", "-o", "size=512m", "tmpfs", disk)
	data := filepath.Join(t.TempDir(), "data") // the log stays outside
	must(t, os.Symlink(disk, data))
	up, err := cluster.StartUp(ctx, program, data, "--cs", "1", "--chunk-size", "4M", "--volume", "v=128M", "--console", "")
	must(t, err)
	defer up.Kill()
	run := func(args ...string) string {
		out, err := up.Run(ctx, "", args...)
		must(t, err)
		return out
	}
	run("set-attr", "/", "trash=24h")
	for _, name := range []string{"first", "second", "third"} {
		run("create", "v-"+name, "--size", "128M", "--chunk-size", "4M")
		must(t, workload.FillVolume(ctx, up.NBD("v")+"-"+name, written))
		run("rm", "v-"+name, "--force")
	}
	must(t, workload.FillVolume(ctx, up.NBD("v"), written))
	if list := run("trash", "list"); strings.Contains(list, "v-first") || !strings.Contains(list, "v-third") {
		t.Errorf("the trash has:\n%s", list)
	}
}
