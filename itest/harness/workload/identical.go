package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"

	"pstorage/cs/store"
	"pstorage/itest/harness/cluster"
)

// Compared is how much Identical has compared.
type Compared struct{ Layers, Replicas int }

// Identical checks the directories of stopped chunk servers. Every block must match its checksum.
// All in-sync replicas of a chunk must be equal and sound, and there must be at least as many as
// wanted. Replicas that are not in sync are to be removed, and do not count. Versions may differ,
// as a replica may have been about to be moved.
func Identical(ctx context.Context, binary string, dirs []string, wanted int) (Compared, error) {
	return compareReplicas(ctx, binary, dirs, wanted, func(_ string, c chunkSums) []uint32 { return c.layers() })
}

// IdenticalAt is Identical for the layers that clients can read, which are listed by file ID. A
// rebuild copies no others, and a replica needs no file for a layer without data.
func IdenticalAt(ctx context.Context, binary string, dirs []string, wanted int, readable map[string][]uint32) (Compared, error) {
	return compareReplicas(ctx, binary, dirs, wanted, func(chunk string, c chunkSums) []uint32 {
		file, _, _ := strings.Cut(chunk, ".")
		return slices.DeleteFunc(slices.Clone(readable[file]), c.isEmptyAt)
	})
}

func compareReplicas(ctx context.Context, binary string, dirs []string, wanted int,
	layersOf func(chunk string, c chunkSums) []uint32) (found Compared, err error) {
	replicas := map[string]chunkSums{}
	for _, dir := range dirs {
		if err := checkStore(ctx, binary, dir); err != nil {
			return found, err
		}
		sums, err := sumsOf(ctx, binary, dir)
		if err != nil {
			return found, err
		}
		for _, sum := range sums {
			if sum.State != store.InSync.String() {
				continue
			}
			if replicas[sum.Chunk] == nil {
				replicas[sum.Chunk] = chunkSums{}
			}
			replicas[sum.Chunk][dir] = append(replicas[sum.Chunk][dir], sum)
		}
	}
	var wrong []string
	for chunk, c := range replicas {
		layers := layersOf(chunk, c)
		if len(layers) == 0 {
			continue
		}
		found.Layers += len(layers)
		found.Replicas += len(layers) * len(c)
		if len(c) < wanted || slices.ContainsFunc(layers, c.differAt) {
			wrong = append(wrong, fmt.Sprint(c))
		}
	}
	if sort.Strings(wrong); len(wrong) > 0 {
		return found, fmt.Errorf("%d of %d chunks have replicas that differ, or too few of them:\n%s",
			len(wrong), len(replicas), strings.Join(wrong[:min(len(wrong), 10)], "\n"))
	}
	return found, nil
}

// chunkSums has the sums of each replica of a chunk, from the lowest layer up.
type chunkSums map[string][]store.LayerSum

// layers returns the layers that any replica has a file of.
func (c chunkSums) layers() (layers []uint32) {
	for _, replica := range c {
		for _, sum := range replica {
			layers = append(layers, sum.Layer)
		}
	}
	slices.Sort(layers)
	return slices.Compact(layers)
}

// isEmptyAt reports whether no replica shows a block at a layer.
func (c chunkSums) isEmptyAt(layer uint32) bool {
	for _, replica := range c {
		if slices.ContainsFunc(replica, func(s store.LayerSum) bool { return s.Layer <= layer && s.Sum != store.EmptySum }) {
			return false
		}
	}
	return true
}

// differAt reports whether the replicas read differently at a layer. One that has no file of the
// layer reads as at the next lower one.
func (c chunkSums) differAt(layer uint32) bool {
	seen := map[string]bool{}
	for _, replica := range c {
		visible := store.EmptySum
		for _, sum := range replica {
			if sum.Unverified {
				return true
			}
			if sum.Layer <= layer {
				visible = sum.Sum
			}
		}
		seen[visible] = true
	}
	return len(seen) > 1
}

// checkStore runs cs-check.
func checkStore(ctx context.Context, binary, dir string) error {
	out, err := run(ctx, binary, "cs-check", "--json", dir)
	if err != nil {
		return err
	}
	var report struct{ Damaged int }
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		return fmt.Errorf("cs-check: %w", err)
	}
	if report.Damaged > 0 {
		return fmt.Errorf("%s: %d damaged", dir, report.Damaged)
	}
	return nil
}

func sumsOf(ctx context.Context, binary, dir string) (sums []store.LayerSum, err error) {
	out, err := run(ctx, binary, "cs-dump", "--sums", "--json", dir)
	if err != nil {
		return nil, err
	}
	return sums, json.Unmarshal([]byte(out), &sums)
}

// StopIdentical waits until the cluster is whole, stops it, front ends first, and compares its
// replicas.
func StopIdentical(ctx context.Context, c *cluster.Cluster, wanted int) (found Compared, err error) {
	if err := c.WaitWhole(ctx, wholeTimeout); err != nil {
		return found, err
	}
	if _, err := c.Targets.Stop(); err != nil {
		return found, err
	}
	// Only the closing of a volume may have shown that a server had failed.
	if err := c.WaitWhole(ctx, wholeTimeout); err != nil {
		return found, err
	}
	dirs := make([]string, len(c.CS))
	var errs []error
	for _, p := range c.MDS { // first, as they would otherwise move and drop replicas while the chunk servers stop
		_, err := p.Stop()
		errs = append(errs, err)
	}
	for i, p := range c.CS {
		dirs[i] = c.CSDir(i)
		_, err := p.Stop()
		errs = append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return found, err
	}
	return Identical(ctx, c.Binary, dirs, wanted)
}
