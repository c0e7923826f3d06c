package recovery

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

const (
	// lateServers is how long the verification waits for chunk servers that the metadata lacks, once
	// the known ones have reported. Running servers try to attach more often than that.
	lateServers = 2 * time.Second
	// findingsBatch is the most files of one entry.
	findingsBatch = 1024
)

// examination is the progress of the review's first steps. Only Run uses it.
type examination struct {
	complete time.Time // since when all known servers have reported
	servers  int       // that had reported when the findings were last recorded, plus one
}

// beginReview holds back deletions. It fails until the metadata level allows that.
func (e *Engine) beginReview(ctx context.Context) error {
	pending := false
	if err := e.leader.View(func(v *fsm.View) error { pending = fsm.ReviewOf(v).Pending(); return nil }); err != nil || pending {
		return err
	}
	return e.review(ctx, &fsmpb.ChangeReview{Step: &fsmpb.ChangeReview_Begin_{Begin: &fsmpb.ChangeReview_Begin{}}})
}

func (e *Engine) review(ctx context.Context, c *fsmpb.ChangeReview) error {
	_, err := e.leader.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_ChangeReview{ChangeReview: c}})
	return err
}

// examineFiles records what the servers know about whole files. It reports whether that was done
// before this pass, which proves that no server was added meanwhile.
func (e *Engine) examineFiles(ctx context.Context, up []*sessions.Session) (done bool, err error) {
	x := &e.examination
	if x.complete.IsZero() {
		x.complete = time.Now()
	}
	if done = x.servers == len(up)+1; done || time.Since(x.complete) < lateServers {
		return done, nil
	}
	all, err := e.fileFindings(up)
	if err != nil {
		return false, err
	}
	batches := slices.Collect(slices.Chunk(all, findingsBatch))
	if len(all) == 0 {
		batches = append(batches, nil)
	}
	for _, some := range batches {
		if err := e.review(ctx, &fsmpb.ChangeReview{Step: &fsmpb.ChangeReview_Found{Found: &fsmpb.ChangeReview_Findings{Files: some}}}); err != nil {
			return false, err
		}
	}
	for _, some := range batches {
		if err := e.review(ctx, &fsmpb.ChangeReview{Step: &fsmpb.ChangeReview_Settle{Settle: &fsmpb.ChangeReview_Findings{Files: some}}}); err != nil {
			return false, err
		}
	}
	x.servers = len(up) + 1
	e.Kick()
	return false, nil
}

// fileFindings combines the inventories by file, in ascending order.
func (e *Engine) fileFindings(up []*sessions.Session) (list []*fsmpb.Finding, err error) {
	all, found := map[uint64]*fsmpb.Finding{}, find(up)
	of := func(file uint64) *fsmpb.Finding {
		if all[file] == nil {
			all[file] = &fsmpb.Finding{File: file, Now: time.Now().Unix()}
		}
		return all[file]
	}
	for file, h := range listen(up) {
		of(file).Epoch, of(file).Layer = h.Epoch, h.Layer
	}
	for k, newer := range found {
		f := of(k.File)
		f.ChunkSize = uint64(newer.Blocks) * 4096
		f.Extent = max(f.Extent, (uint64(k.Index)+1)*f.ChunkSize)
	}
	missing := map[fsm.ChunkKey][]uint32{}
	for _, s := range up {
		for _, r := range s.Records() {
			combine(of(r.File), r)
		}
		for _, k := range s.Unsound(math.MaxInt) {
			if s.Health(k) == sessions.Missing && (found[k] == nil || len(found[k].holders) == 0) {
				missing[k] = append(missing[k], s.ID)
			}
		}
	}
	err = e.leader.View(func(v *fsm.View) error {
		var c fsm.Chunk
		dropped := droppedServers(v)
		for k, servers := range missing {
			has := func(id uint32) bool { return !slices.Contains(servers, id) && !slices.Contains(dropped, id) }
			if v.Chunk(k, &c) && !slices.ContainsFunc(c.Insync, has) {
				of(k.File).Vanished = true
			}
		}
		return nil
	})
	for _, file := range slices.Sorted(maps.Keys(all)) {
		skipMerged(all[file])
		list = append(list, all[file])
	}
	return list, err
}

// combine adds one server's record of a file. An origin that cannot be decoded counts as none.
func combine(f *fsmpb.Finding, r *metapb.FileRecord) {
	for _, run := range r.Gone {
		if !slices.ContainsFunc(f.Gone, func(have *metapb.LayerRun) bool { return proto.Equal(have, run) }) {
			f.Gone = append(f.Gone, run)
		}
	}
	o := &metapb.Origin{}
	if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(r.Origin, o) != nil || o.Parent == nil {
		return
	}
	size, flattening := max(o.Size, f.Origin.GetSize()), o.Flattening || f.Origin.GetFlattening()
	if f.Origin.GetParent().GetFile() == 0 {
		f.Origin = o
	}
	f.Origin.Size, f.Origin.Flattening = size, flattening
}

// skipMerged raises the highest layer to the one that it is being merged into.
func skipMerged(f *fsmpb.Finding) {
	for _, r := range f.Gone {
		if r.Last < math.MaxUint32 {
			f.Layer = max(f.Layer, r.Last+1)
		}
	}
}
