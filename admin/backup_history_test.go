package admin_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/backup/retention"
	"pstorage/blockstore/blocktest"
	"pstorage/blockstore/files"
	"pstorage/itest/harness/effort"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/imagetest"
)

const historyDiskSize = 2 << 20

// history changes the files in "site" and the volumes in "vms" at random, and remembers the state
// that each backup must restore.
type history struct {
	mounted
	c    *admin.Client
	r    *admin.Repository
	rnd  *rand.Rand
	disk *imagetest.Disk

	snapshots []descriptor.GUID
	trees     map[string]map[string]string // by the name of the backup
	volumes   map[string][]byte            // likewise
	last      map[string]string            // the last backup of each volume, by UUID
}

func (h *history) pick(directory string) string {
	return fmt.Sprintf("%s/%d", directory, h.rnd.IntN(3))
}

func (h *history) exists(directory, name string) bool {
	_, err := h.Lookup(h.t.Context(), h.id(directory), name[len(directory)+1:])
	return err == nil
}

func (h *history) changeFile() {
	name, other := h.pick("site/files"), h.pick("site/files")
	data := blocktest.Bytes(h.rnd.Uint64(), []int{0, 100, largeFile, 1<<20 + 7}[h.rnd.IntN(4)])
	switch action := h.rnd.IntN(7); {
	case !h.exists("site/files", name) || action == 0:
		h.put(name, data)
	case action == 1:
		h.remove(name, files.Regular)
	case action == 2 && h.exists("site/files", other):
		h.move(name, other, files.Exchange)
	case action == 3:
		h.move(name, other, files.Replace)
	case action == 4:
		f := ok(h.Open(h.t.Context(), h.id(name)))
		check(errors.Join(f.Truncate(h.t.Context(), int64(len(data))), f.Sync(h.t.Context()), f.Close()))
	case action == 5:
		ok(h.Change(h.t.Context(), h.id(name), files.Changes{Mode: new(h.rnd.Uint32N(0o10000)), UID: new(h.rnd.Uint32N(9))}))
		check(h.SetAttribute(h.t.Context(), h.id(name), "user.note", []byte{byte(action), 0xff}, files.CreateOrReplace))
	default:
		h.write(h.id(name), h.rnd.Int64N(2*largeFile), data)
	}
}

func (h *history) changeEntry() {
	kind := []files.Kind{files.Folder, files.Symlink}[h.rnd.IntN(2)]
	name, target := fmt.Sprint("site/entry", kind), ""
	if h.exists("site", name) {
		h.remove(name, kind)
		return
	}
	if kind == files.Symlink {
		target = "../" + h.pick("files")
	}
	h.make(name, files.New{Kind: kind, Mode: 0o2770, GID: 5, Target: target})
}

func (h *history) changeDisk() {
	ctx := h.t.Context()
	d := ok(h.disks.Open(ctx, "/site/ct/"+descriptor.Name, descriptor.Top, true))
	check(errors.Join(h.disk.Change(h.rnd, d, 300), d.Flush(), d.Close()))
	tree := ok(ploop.Open(ok(h.disks.Folder(ctx, "/site/ct")), descriptor.Name, ""))
	defer tree.Close()
	if len(h.snapshots) > 1 {
		check(tree.Delete(h.snapshots[0]))
		h.snapshots = h.snapshots[1:]
	} else if h.rnd.IntN(2) == 0 {
		h.snapshots = append(h.snapshots, descriptor.GUID(fmt.Sprintf("{%08x-0000-0000-0000-000000000000}", h.rnd.Uint32())))
		check(tree.Snapshot(h.snapshots[len(h.snapshots)-1]))
	}
}

func (h *history) changeVolume() {
	ctx, name, other := h.t.Context(), h.pick("vms"), h.pick("vms")
	switch action := h.rnd.IntN(3); {
	case !h.exists("vms", name):
		ok(h.c.CreateVolume(ctx, name, smallVolume))
	case action == 0:
		check(h.c.RemoveVolume(ctx, ok(h.c.PlanRemoveVolume(ctx, name))))
		return
	case action == 1 && !h.exists("vms", other):
		check(h.c.RenameVolume(ctx, name, other))
		name = other
	}
	writeBlock(h.t, h.c, name, h.rnd.Int64N(500)*4096, h.rnd.Uint64())
	b := backUp(h.t, h.c, h.r, name)
	h.volumes[b.At()], h.last[b.VolumeUUID] = contentsOf(h.t, h.c, name), b.At()
}

func (h *history) backUpFiles() {
	h.trees[backUpDirectory(h.t, h.c, h.r, "site")] = h.tree("site")
}

func (h *history) expire() {
	ctx := h.t.Context()
	check(h.r.DeleteBackups(ctx, ok(h.r.PlanRetention(ctx, admin.RetentionOptions{Policy: retention.Policy{Last: 3}}))))
	ok(h.r.Prune(ctx, repo.PruneOptions{}))
}

// checkRestores restores every backup that is left.
func (h *history) checkRestores() {
	left := views.Map(ok(h.r.Backups(h.t.Context())), views.Backup.At)
	for id, name := range h.last {
		if !slices.Contains(left, name) {
			h.t.Errorf("retention has deleted %s, the last backup of volume %s", name, id)
		}
	}
	for i, name := range left {
		if want, is := h.trees[name]; is {
			restoreTo(h.t, h.c, h.r, name, fmt.Sprint("copy", i))
			h.wantTree(fmt.Sprint("copy", i), want)
		} else if want, is := h.volumes[name]; is && !bytes.Equal(contentsOfBackup(h.t, h.r, name), want) {
			h.t.Errorf("%s has other data than its volume had", name)
		}
	}
}

func TestEachRestoreEqualsAStateThatExisted(t *testing.T) {
	effort.Slow(t)
	for seed := range effort.Seeds(t, 2) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			t.Parallel()
			cluster, m := startMounted(t)
			r, _ := newRepository(t)
			h := &history{mounted: m, c: cluster.Admin, r: r, rnd: rand.New(rand.NewPCG(seed, 70)), disk: imagetest.New(historyDiskSize),
				trees: map[string]map[string]string{}, volumes: map[string][]byte{}, last: map[string]string{}}
			for _, directory := range []string{"site", "site/files", "site/ct", "vms"} {
				m.mkdir(directory)
			}
			format := ploop.Format{Version: 2, Size: historyDiskSize, Cluster: 64 << 10}
			check(ploop.Create(ok(m.disks.Folder(t.Context(), "/site/ct")), descriptor.Name, "root.hds", format, nil))
			steps := []func(){h.changeFile, h.changeFile, h.changeFile, h.changeEntry, h.changeDisk, h.changeVolume, h.changeVolume, h.backUpFiles, h.expire}
			for range 20 + effort.Seeds(t, 50) {
				steps[h.rnd.IntN(len(steps))]()
			}
			h.backUpFiles()
			h.checkRestores()

			recovered, other := startMounted(t)
			ok(recovered.Admin.RestoreAll(t.Context(), ok(r.PlanRestoreAll(t.Context(), "", false)), admin.RestoreAllOptions{}))
			other.wantTree("site", m.tree("site"))
			for _, e := range ok(m.List(t.Context(), m.id("vms"), "", files.MaxPage)) {
				if name := "vms/" + e.Name; !bytes.Equal(contentsOf(t, recovered.Admin, name), contentsOf(t, h.c, name)) {
					t.Errorf("%s has the data of another volume; backups: %v", name, slices.Sorted(maps.Keys(h.volumes)))
				}
			}
		})
	}
}
