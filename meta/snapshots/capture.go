package snapshots

// # Captures
//
// A capture is the state of a whole tree at one instant. Names, owners and small files are in the
// metadata, so one view shows them all. The data in chunks needs snapshots:
//
//  1. Idle files get theirs first, without a pause. Such a snapshot equals its file for as long as
//     the file keeps its epoch.
//  2. The other files get theirs in one request. The view is opened before their holders resume.
//  3. If a file in the view lacks a snapshot that equals it, the attempt is repeated. From the
//     second attempt on, clients wait with opening files in the tree, so that a busy tree cannot
//     starve it.
//
// A capture neither opens a file nor moves a small one to chunks, so its source behaves as before.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

const (
	// MaxCapturedEntries is the most files, directories and links of one capture.
	MaxCapturedEntries = 1 << 20
	// MaxCapturedOpen is how many of them can be open.
	MaxCapturedOpen = 4096

	captureAttempts = 12
	// busyPause is the delay after an attempt that has met another request for one of the files.
	busyPause = 250 * time.Millisecond
)

// Captured is an entry of a captured tree.
type Captured struct {
	fsm.TreeEntry
	Snapshot *fsmpb.Snapshot // nil if it needs none, or with an error
	Err      error           // why no snapshot of it can be taken
}

// capture is one call of Capture. Only one goroutine uses it at a time.
type capture struct {
	e      *Engine
	in     *metapb.CaptureRequest
	roots  []string
	copies map[uint64]*fileCopy // by file
	unused [][]byte             // snapshots to delete
}

// fileCopy is the snapshot of one file, which may not have been taken yet.
type fileCopy struct {
	take     *fsmpb.TakeSnapshot
	path     string
	size     uint64 // on record when the snapshot was planned
	snapshot *fsmpb.Snapshot
}

// Capture takes snapshots of the selected trees, and calls read with all of their entries and the
// view of that instant. It may do so more than once, and only the last call counts. If it fails, it
// tries to delete the snapshots.
func (e *Engine) Capture(ctx context.Context, in *metapb.CaptureRequest, read func(*fsm.View, []Captured) error) (err error) {
	c := &capture{e: e, in: in, roots: fsm.Outermost(in.Paths), copies: map[uint64]*fileCopy{}}
	defer func() {
		if err != nil {
			c.forget(func(*fileCopy) bool { return true })
		}
		c.deleteUnused()
	}()
	for attempt := range captureAttempts {
		if err = c.attempt(ctx, attempt > 0, read); !errors.Is(err, ErrChanged) && !errors.Is(err, ErrBusy) {
			return err
		}
		c.forget(func(f *fileCopy) bool { return !f.take.Idle })
		if c.deleteUnused(); errors.Is(err, ErrBusy) && retry.Sleep(ctx, busyPause) != nil {
			return ctx.Err()
		}
	}
	return err
}

func (c *capture) attempt(ctx context.Context, exclusive bool, read func(*fsm.View, []Captured) error) error {
	missing, err := c.plan()
	if err == nil {
		missing, err = c.takeIdle(ctx, missing)
	}
	if err != nil {
		return err
	}
	admit := func() {}
	if exclusive {
		admit = c.e.opens.delay(c.roots)
		defer admit()
		if missing, err = c.plan(); err != nil {
			return err
		}
	}
	taken, err := c.takeOpen(missing, func(v *fsm.View) error {
		admit()
		entries, err := c.entries(v)
		if err != nil {
			return err
		}
		return read(v, entries)
	})
	if err != nil {
		return err
	}
	// A later leader could have let the holders resume before the view was opened.
	if err := c.e.state.Barrier(ctx); err != nil {
		return err
	}
	return c.e.awaitFlushedLong(ctx, taken)
}

// walk calls yield for each selected entry, and says whether its data needs a snapshot.
func (c *capture) walk(v *fsm.View, yield func(e fsm.TreeEntry, needsSnapshot bool) error) (err error) {
	count, named := 0, map[string]bool{}
	for _, path := range c.in.Paths {
		named[path] = true
	}
	for _, root := range c.roots {
		v.WalkTree(root, func(e fsm.TreeEntry) bool {
			inChunks := !e.Node.Directory && e.Node.Small == 0 && e.Node.Size > 0
			selected := !c.in.FilesOnly || e.BesideFiles || named[e.Path]
			if count++; count > MaxCapturedEntries {
				err = fmt.Errorf("more than %d files and directories are selected; select smaller directories separately: %w", MaxCapturedEntries, fsm.ErrInvalid)
			} else if err == nil {
				err = yield(e, inChunks && selected)
			}
			return err == nil
		})
	}
	return err
}

// plan returns the snapshots that are still to be taken.
func (c *capture) plan() (missing []*fileCopy, _ error) {
	var abandoned []string
	err := c.e.state.View(func(v *fsm.View) error {
		if err := v.License().AllowSnapshots(); err != nil {
			return err
		}
		return c.walk(v, func(e fsm.TreeEntry, needsSnapshot bool) error {
			n := e.Node
			if !needsSnapshot || c.copies[e.ID].equals(n) || v.CheckSnapshotPossible(e.ID, n) != nil {
				return nil
			}
			idle := isIdle(n)
			if !idle && c.e.state.LeaseOver(e.ID, n) {
				abandoned = append(abandoned, e.Path)
			}
			id := uuid.New()
			missing = append(missing, &fileCopy{path: e.Path, size: n.Size, take: &fsmpb.TakeSnapshot{File: e.ID, Epoch: n.Epoch, Client: n.Holder.GetId(), Idle: idle,
				Snapshot: &fsmpb.Snapshot{Id: id[:], Layer: n.Layers[len(n.Layers)-1], Name: c.in.Name, Description: c.in.Description,
					Created: time.Now().Unix(), Labels: c.in.Labels, LabelsDigest: fsm.LabelsDigest(c.in.Labels)}}})
			return nil
		})
	})
	if err == nil && len(abandoned) > 0 {
		err = &NoHolderError{abandoned}
	}
	for _, f := range missing {
		c.drop(f.take.File)
	}
	c.deleteUnused() // a name can be used only once
	return missing, err
}

// isIdle reports whether a file was closed with all of its data on stable storage.
func isIdle(n *fsmpb.Node) bool { return n.Holder == nil && n.Clean && n.ReconciledEpoch == n.Epoch }

// equals reports whether the snapshot has the file's present data, given that its holder is paused.
// A paused holder can still change the length, and the length on record can lag behind the
// holder's.
func (f *fileCopy) equals(n *fsmpb.Node) bool {
	if f == nil || n.Epoch != f.take.Epoch {
		return false
	}
	return n.Size >= min(f.size, f.snapshot.Size) && n.Size <= max(f.size, f.snapshot.Size)
}

// takeIdle takes the snapshots of the idle files, and returns the others.
func (c *capture) takeIdle(ctx context.Context, missing []*fileCopy) (open []*fileCopy, _ error) {
	open = slices.DeleteFunc(slices.Clone(missing), func(f *fileCopy) bool { return f.take.Idle })
	idle := slices.DeleteFunc(missing, func(f *fileCopy) bool { return !f.take.Idle })
	for batch := range slices.Chunk(idle, MaxFiles) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		out, err := c.e.state.Propose(c.e.alive, &fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: commandFor(batch)}})
		if err != nil {
			return nil, changedOrDeleted(err)
		}
		c.note(batch, out.(*fsm.Taken))
	}
	return open, nil
}

// takeOpen takes snapshots at one moment, and calls read with the view of that moment.
func (c *capture) takeOpen(files []*fileCopy, read func(*fsm.View) error) (*fsm.Taken, error) {
	if len(files) == 0 {
		return &fsm.Taken{}, c.e.state.View(read)
	}
	if len(files) > MaxCapturedOpen {
		return nil, fmt.Errorf("%d of the selected files are open, and the maximum is %d: %w", len(files), MaxCapturedOpen, fsm.ErrInvalid)
	}
	r := &request{command: commandFor(files), late: true, viewed: make(chan error, 1)}
	for _, f := range files {
		r.paths = append(r.paths, f.path)
	}
	r.view = func(v *fsm.View) error {
		c.note(files, r.taken)
		return read(v)
	}
	if _, err := c.e.begin(r); err != nil {
		return nil, err
	}
	if <-r.decided; r.err != nil { // within HoldTime, and the snapshots must not be left behind
		return nil, changedOrDeleted(r.err)
	}
	return r.taken, <-r.viewed
}

func commandFor(files []*fileCopy) *fsmpb.TakeSnapshots {
	c := &fsmpb.TakeSnapshots{}
	for _, f := range files {
		c.Files = append(c.Files, f.take)
	}
	return c
}

func changedOrDeleted(err error) error {
	if errors.Is(err, fsm.ErrNotFound) {
		return fmt.Errorf("%w: %v", ErrChanged, err)
	}
	return changed(err)
}

func (c *capture) note(files []*fileCopy, taken *fsm.Taken) {
	for i, f := range files {
		f.snapshot, c.copies[f.take.File] = taken.Snapshots[i], f
	}
}

// entries returns the tree with its snapshots, or ErrChanged if one is missing or out of date.
func (c *capture) entries(v *fsm.View) (entries []Captured, _ error) {
	used := map[*fileCopy]bool{}
	err := c.walk(v, func(e fsm.TreeEntry, needsSnapshot bool) error {
		entry := Captured{TreeEntry: e}
		if f := c.copies[e.ID]; needsSnapshot && f.equals(e.Node) {
			entry.Snapshot, used[f] = f.snapshot, true
		} else if needsSnapshot {
			if entry.Err = v.CheckSnapshotPossible(e.ID, e.Node); entry.Err == nil {
				return fmt.Errorf("%s: %w", e.Path, ErrChanged)
			}
		}
		entries = append(entries, entry)
		return nil
	})
	if err == nil {
		c.forget(func(f *fileCopy) bool { return !used[f] })
	}
	return entries, err
}

// forget marks some of the snapshots for deletion.
func (c *capture) forget(unwanted func(*fileCopy) bool) {
	for file, f := range c.copies {
		if unwanted(f) {
			c.drop(file)
		}
	}
}

func (c *capture) drop(file uint64) {
	if f := c.copies[file]; f != nil {
		c.unused = append(c.unused, f.snapshot.Id)
		delete(c.copies, file)
	}
}

// deleteUnused only logs a failure. The snapshots carry the caller's labels, by which it finds
// them.
func (c *capture) deleteUnused() {
	for ids := range slices.Chunk(c.unused, MaxFiles) {
		command := &fsmpb.Command{Command: &fsmpb.Command_GiveUpSnapshots{GiveUpSnapshots: &fsmpb.GiveUpSnapshots{Ids: ids}}}
		if _, err := c.e.state.Propose(c.e.alive, command); err != nil {
			c.e.log.Warn("cannot delete unused snapshots", "count", len(ids), "error", err)
			break
		}
	}
	c.unused = nil
}

// noticeClosed stops waiting for the holders that have closed their files. Mounts do that all the
// time, and so do commands that have opened an idle volume. Neither the other holders nor later
// requests must wait for them. Only a capture can continue without a holder.
func (e *Engine) noticeClosed(r *request) error {
	nodes := make([]*fsmpb.Node, len(r.command.Files))
	err := e.state.View(func(v *fsm.View) error {
		for i, f := range r.command.Files {
			nodes[i] = v.Node(f.File)
		}
		return nil
	})
	if err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for i, f := range r.command.Files {
		switch n := nodes[i]; {
		case n == nil || n.Epoch != f.Epoch || n.Holder == nil && (r.view == nil || !isIdle(n)):
			return fmt.Errorf("%s: %w", r.paths[i], ErrChanged)
		case n.Holder == nil:
			r.markHeld(i)
			f.Idle, f.Pending, f.Length = true, false, nil
		}
	}
	return nil
}
