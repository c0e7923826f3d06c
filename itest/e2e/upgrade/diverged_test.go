//go:build e2e

package upgrade

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/eventually"
)

// divergedAt is the offset of the block that version 0.3 fails to resync.
const divergedAt = 8 * kib

var (
	staleBlock  = blockdata.Colliding(1, 4*kib)
	rightBlock  = blockdata.Colliding(2, 4*kib)
	backupFlags = []string{"--repo", "./repository", "--password-file", "password"}
)

func (v *volume) put(offset int64, data []byte) {
	v.t.Helper()
	copy(v.image[offset:], data)
	if err := errors.Join(v.client.Write(data, offset), v.client.Flush()); err != nil {
		v.t.Fatal(err)
	}
}

// missWrite writes while chunk servers are stopped, and waits until the front end uses them again.
func (h *host) missWrite(v *volume, offset int64, data []byte, servers ...int) {
	ctx := eventually.Context(h.t)
	for _, i := range servers {
		_, err := h.daemons.CS[i].Stop()
		h.must(err)
	}
	v.put(offset, data)
	for _, i := range servers {
		h.must(h.daemons.StartCS(ctx, i))
	}
	h.must(h.daemons.WaitWhole(ctx, wholeTimeout))
	v.put(mib/2, make([]byte, 4*kib)) // the front end learns their new ports
	h.must(h.daemons.WaitWhole(ctx, wholeTimeout))
}

// diverge creates a volume whose replicas on some servers of version 0.3 have missed a write.
func (h *host) diverge(name string, stale ...int) *volume {
	h.admin("create", name, "-s", "1M", "--chunk-size", "1M", "--replicas", "3:1")
	v := h.open(name, make(image, mib))
	v.put(divergedAt, staleBlock)
	h.missWrite(v, divergedAt, rightBlock, stale...)
	return v
}

// revert creates a volume in which version 0.3 has undone a write after its last backup. That
// backup deletes the snapshot of the one before.
func (h *host) revert(name string) {
	h.admin("create", name, "-s", "1M", "--chunk-size", "1M")
	v := h.open(name, make(image, mib))
	v.write(0, 256*kib, 1)
	for _, block := range [][]byte{staleBlock, rightBlock} {
		v.put(divergedAt, block)
		h.backup("create", name)
	}
	eventually.Succeeds(h.t, time.Minute, func() error {
		state, err := h.daemons.State(eventually.Context(h.t))
		h.must(v.client.Read(v.image, 0))
		if err == nil && (state.Recovery.Merging > 0 || !bytes.HasPrefix(v.image[divergedAt:], staleBlock)) {
			return errors.New("the block has not reverted")
		}
		return err
	})
	v.close()
}

func (h *host) backup(args ...string) {
	h.t.Helper()
	h.admin(slices.Concat([]string{"backup"}, args, backupFlags)...)
}

// verifyBackup backs a volume up, and compares the result with the volume.
func (h *host) verifyBackup(name string) {
	h.t.Helper()
	file := filepath.Join(h.t.TempDir(), "image")
	h.backup("create", name)
	h.backup("restore", name, "--file", file)
	restored, err := os.ReadFile(file)
	h.must(err)
	h.verify(name, mib, image(restored).sum())
}

func (h *host) decode(into any, args ...string) {
	h.t.Helper()
	h.must(json.Unmarshal([]byte(h.admin(append(args, "--json")...)), into))
}

// awaitComparison waits for the scrub that follows an upgrade.
func (h *host) awaitComparison() {
	h.t.Helper()
	eventually.Succeeds(h.t, wholeTimeout, func() error {
		var all views.Scrubs
		if h.decode(&all, "scrub", "--status"); all.UpgradePending || all.Completed == 0 {
			return fmt.Errorf("scrubs: %+v", all)
		}
		return nil
	})
}

// resolve checks that both versions of a volume's block are reported, and keeps the right one.
func (h *host) resolve(name string) {
	h.t.Helper()
	if out := h.admin("stat"); !strings.Contains(out, name) || !strings.Contains(out, fmt.Sprint(divergedAt)) {
		h.t.Errorf("stat does not name the block of %s:\n%s", name, out)
	}
	if _, err := h.try("", "scrub", name, "--wait"); err == nil || !strings.Contains(err.Error(), "exit status 6") {
		h.t.Errorf("the scrub of %s: %v, want exit code 6", name, err)
	}
	var blocks []views.DivergedBlock
	if h.decode(&blocks, "divergence", "dump", name, h.t.TempDir()); len(blocks) != 1 || len(blocks[0].Versions) != 2 {
		h.t.Fatalf("%s: %+v, want two versions of one block", name, blocks)
	}
	for _, v := range blocks[0].Versions {
		data, err := os.ReadFile(v.File)
		if h.must(err); bytes.Equal(data, rightBlock) {
			h.admin("divergence", "resolve", name, "--offset", fmt.Sprint(divergedAt), "--keep", fmt.Sprint(v.Servers[0]), "--yes")
		}
	}
	h.admin("scrub", name, "--wait")
}

func makeDivergedArchive(t *testing.T, archive string) {
	enter(t, t.TempDir())
	writeFile(t, "password", "secret of the repository\n")
	h := start(t, third.program(t), kind{daemons: true}, false)
	h.backup("init")
	h.diverge("minority", 2).close()
	h.diverge("majority", 0, 1).close()
	h.backup("create", "majority") // the block is in a snapshot from now on
	h.revert("reverted")
	h.stop()
	pack(t, archive)
}

func TestDivergedReplicasOfTheReleaseAreFoundAndResolved(t *testing.T) {
	t.Run(third.commit, func(t *testing.T) {
		archive := third.testdata("diverged.tar.gz")
		if *remake {
			makeDivergedArchive(t, archive)
		}
		unpack(t, archive)
		h := start(t, today, kind{daemons: true}, true)
		h.verifyBackup("reverted")
		h.awaitComparison()
		want := make(image, mib)
		copy(want[divergedAt:], rightBlock)
		for _, name := range []string{"minority", "majority"} {
			h.resolve(name)
			h.verify(name, mib, want.sum())
			h.verifyBackup(name)
		}
		h.admin("scrub", "--wait")
		h.stop()
	})
}
