package admin

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pstorage/admin/views"
	"pstorage/meta/scrubpb"
)

// resolveBatch is the most blocks of one request, which must end within the client's timeout.
const resolveBatch = 8

func (s Scrubber) divergedChunks(ctx context.Context, volume string) ([]*scrubpb.ListDivergencesReply_Entry, error) {
	reply, err := callScrubs(ctx, s.c, cmp.Or(volume, "list diverged blocks"), scrubpb.ScrubsClient.ListDivergences, scrubSelection(volume))
	return reply.GetChunks(), err
}

// Diverged lists the diverged blocks of a volume, its snapshots and its parents.
func (s Scrubber) Diverged(ctx context.Context, volume string) ([]views.DivergedBlock, error) {
	chunks, err := s.divergedChunks(ctx, volume)
	blocks := []views.DivergedBlock{}
	for _, c := range chunks {
		for _, b := range c.Divergence.GetBlocks() {
			blocks = append(blocks, views.NewDivergedBlock(c, b))
		}
		if c.Divergence.HasUnsaved() {
			blocks = append(blocks, views.NewDivergedBlock(c, &scrubpb.Divergence_Block{Number: c.Divergence.GetUnsaved()}))
		}
	}
	return blocks, err
}

// Dump writes each version of a volume's diverged blocks to a file in a directory.
func (s Scrubber) Dump(ctx context.Context, volume, directory string) ([]views.DivergedBlock, error) {
	chunks, err := s.divergedChunks(ctx, volume)
	if err == nil {
		err = os.MkdirAll(directory, 0o700)
	}
	if err != nil {
		return nil, err
	}
	dir, err := os.OpenRoot(directory)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	blocks := []views.DivergedBlock{}
	for _, c := range chunks {
		d, err := callScrubs(ctx, s.c, "read diverged blocks", scrubpb.ScrubsClient.GetDivergence, c.Divergence.GetChunk())
		if err != nil {
			return nil, err
		}
		for _, b := range d.Blocks {
			view := views.NewDivergedBlock(c, b)
			if err := dumpVersions(view, b, dir); err != nil {
				return nil, err
			}
			blocks = append(blocks, view)
		}
	}
	return blocks, nil
}

func dumpVersions(view views.DivergedBlock, b *scrubpb.Divergence_Block, dir *os.Root) error {
	for i, v := range b.Versions {
		if v.Content.GetKind() != scrubpb.Content_DATA {
			continue
		}
		version := &view.Versions[i]
		name := fmt.Sprintf("%d-%.12s", view.Offset, version.SHA256)
		version.File = filepath.Join(dir.Name(), name)
		if err := dir.WriteFile(name, v.Content.Data, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// Resolution is a choice of versions that has not been applied yet.
type Resolution struct {
	Blocks   []views.DivergedBlock
	volume   string
	requests []*scrubpb.ResolveRequest
}

// PlanResolve chooses the versions that were found on a chunk server. name is a volume, or
// VOLUME@SNAPSHOT for the blocks listed with that snapshot. A non-nil offset selects one block.
func (s Scrubber) PlanResolve(ctx context.Context, name string, offset *uint64, server uint32) (plan Resolution, err error) {
	volume, snapshot, bySnapshot := strings.Cut(name, "@")
	if _, err := volumePath(volume); err != nil {
		return plan, err
	}
	plan.volume = volume
	chunks, err := s.divergedChunks(ctx, volume)
	for _, c := range chunks {
		var chosen []*scrubpb.Range
		for _, b := range c.Divergence.GetBlocks() {
			view := views.NewDivergedBlock(c, b)
			named := !bySnapshot || view.Snapshot == snapshot
			atOffset := offset == nil || *offset == view.Offset
			if named && atOffset && b.FoundOn(server) != nil {
				plan.Blocks, chosen = append(plan.Blocks, view), append(chosen, &scrubpb.Range{Layer: b.Layer, First: b.Number})
			}
		}
		for batch := range slices.Chunk(chosen, resolveBatch) {
			plan.requests = append(plan.requests, &scrubpb.ResolveRequest{Chunk: c.Divergence.Chunk, Blocks: batch, Server: server})
		}
	}
	if err == nil && len(plan.Blocks) == 0 {
		err = Errorf(NotFound, `%s has no such diverged block with a version from chunk server %d; check "pstorage divergence list"`, name, server)
	}
	return plan, err
}

// Resolve writes the chosen versions to all replicas, and discards the others. It warns if diverged
// blocks remain, such as one that a client has partly overwritten, and of each volume that may have
// copied a rejected version.
func (s Scrubber) Resolve(ctx context.Context, plan Resolution) error {
	warned := map[string]bool{}
	for _, request := range plan.requests {
		reply, err := callScrubs(ctx, s.c, "resolve diverged blocks", scrubpb.ScrubsClient.ResolveDivergence, request)
		if err != nil {
			return err
		}
		for _, path := range reply.CopiedBy {
			if !warned[path] {
				warned[path] = true
				s.c.notify(Warning, "%s may still have a rejected version, if it wrote to part of a resolved block after it was cloned "+
					"or rolled back; check its file system or database", strings.TrimPrefix(path, "/"))
			}
		}
	}
	left, err := s.Diverged(ctx, plan.volume)
	if len(left) > 0 {
		s.c.notify(Warning, `%s still has diverged blocks; run "pstorage divergence list" again`, plan.volume)
	}
	return err
}

// warnIfDiverged warns that a copy of a volume gets an arbitrary version of its diverged blocks.
func (s Scrubber) warnIfDiverged(ctx context.Context, volume string) {
	if blocks, _ := s.Diverged(ctx, volume); len(blocks) > 0 { // an old leader knows of none
		s.c.notify(Warning, `%s has diverged replicas, so this copy may contain outdated blocks; run "pstorage divergence list"`, strings.TrimPrefix(volume, "/"))
	}
}
