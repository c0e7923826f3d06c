// Package loss reports lost blocks for as long as a volume or a snapshot reads them.
//
// # DESIGN
//
// Invariant: a loss is reported from the log entry that gives the blocks up, until block tables
// show that nothing reads them or an administrator acknowledges it. If a table cannot be read, the
// report stays as it is.
//
// The reports come from the metadata alone (fsm.LostChunks), so a new leader has them at once.
// Clients overwrite blocks without telling the leader. The Tracker therefore reads the block tables
// of each recorded chunk and of the clones above it, and commits which volumes are affected. It
// repeats that while one of them is open, and otherwise only when their metadata changes.
//
// The Tracker also ends the warning about kept blocks once they are rewritten (kept.go).
//
// After an upgrade or mds-recover, the records may be incomplete. The Tracker then searches all
// chunks once, and the health is unknown until that has ended.
//
// Goroutines: Tracker.Run, the search, and one for each chunk of a batch. Tracker.mu is taken
// within views of the state machine.
package loss

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/scrubpb"
)

const (
	// The pause between two passes is pauseFactor times as long as a pass, within these bounds.
	minPause    = time.Second
	maxPause    = 20 * time.Second
	pauseFactor = 10
	// batchSize is how many chunks are counted at once and committed together.
	batchSize = 16
)

// Leader is what a Tracker uses of the leading metadata server.
type Leader interface {
	View(func(*fsm.View) error) error
	Propose(context.Context, *fsmpb.Command) (any, error)
}

// Tracker keeps the records of lost chunks current during one leader's term, and reports them.
type Tracker struct {
	leader   Leader
	sessions *sessions.Registry
	done     chan struct{}
	settled  map[fingerprint]bool // lineages that need no recount; only Run uses it

	mu      sync.Mutex
	summary summary
}

// New returns a Tracker that changes no record before Run.
func New(l Leader, s *sessions.Registry) *Tracker {
	return &Tracker{leader: l, sessions: s, done: make(chan struct{})}
}

// Suspect has a chunk searched for lost blocks, now and for as long as it keeps one of its packs.
func Suspect(ctx context.Context, l Leader, k fsm.ChunkKey) error {
	_, err := l.Propose(ctx, command(&scrubpb.LossChange{Suspect: []*scrubpb.Chunk{{File: k.File, Index: k.Index}}}))
	return err
}

func command(c *scrubpb.LossChange) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_ChangeLosses{ChangeLosses: c}}
}

// Done is closed when Run has returned.
func (t *Tracker) Done() <-chan struct{} { return t.done }

// Run works until the context ends.
func (t *Tracker) Run(ctx context.Context) {
	defer close(t.done)
	var searching sync.WaitGroup
	defer searching.Wait()
	searching.Go(func() { t.search(ctx) })
	var previous time.Duration
	for pause := minPause; retry.Sleep(ctx, pause) == nil; {
		start := time.Now()
		t.pass(ctx)
		t.endRewritten(ctx)
		took := time.Since(start)
		pause = min(max(min(took, previous)*pauseFactor, minPause), maxPause) // a single timeout delays nothing
		previous = took
	}
}

func (t *Tracker) pass(ctx context.Context) {
	var records []*scrubpb.LostChunk
	_ = t.leader.View(func(v *fsm.View) error { // if that fails, this leader is ending
		if table := v.LostChunks(); table.Stored() {
			records = table.All()
		}
		return nil
	})
	settled := map[fingerprint]bool{}
	for batch := range slices.Chunk(records, batchSize) {
		if ctx.Err() != nil {
			return
		}
		outcomes := make([]outcome, len(batch))
		var wg sync.WaitGroup
		for i, r := range batch {
			wg.Go(func() { outcomes[i] = t.recount(ctx, r) })
		}
		wg.Wait()
		change := &scrubpb.LossChange{}
		for _, o := range outcomes {
			proto.Merge(change, o.change)
			settled[o.settled] = true
		}
		if proto.Size(change) > 0 {
			_, _ = t.leader.Propose(ctx, command(change)) // the next pass repeats what has failed
		}
	}
	t.settled = settled
}

// outcome is the result of a recount. If it is zero, the next pass counts again.
type outcome struct {
	change  *scrubpb.LossChange
	settled fingerprint
}

func (t *Tracker) recount(ctx context.Context, r *scrubpb.LostChunk) outcome {
	l := t.lineageOf(r)
	if l == nil {
		return outcome{}
	}
	before := l.fingerprint()
	if t.settled[before] {
		return outcome{settled: before}
	}
	c := &census{sessions: t.sessions, volumes: map[uint64]*exposure{}}
	if !c.visit(ctx, &l.root, nil) {
		return outcome{}
	}
	next := &scrubpb.LostChunk{Chunk: r.Chunk, Revision: r.Revision, Packs: r.Packs, Readers: c.readers(r.Readers)}
	switch {
	case c.partial && l.keepsPack && countBlocks(next) < countBlocks(r): // members are restored from it one by one
		return outcome{}
	case !proto.Equal(next, r):
		return outcome{change: &scrubpb.LossChange{Update: []*scrubpb.LostChunk{next}}}
	case c.provisional || l.keepsPack:
		return outcome{}
	case c.remains || l.root.open: // if unflushed overwrites are lost, the version of the chunk changes
		return outcome{settled: before}
	case t.lineageOf(r).fingerprint() != before: // a client may have opened the volume meanwhile
		return outcome{}
	}
	return outcome{change: &scrubpb.LossChange{Remove: []*scrubpb.LostChunk{r}}}
}

// countBlocks sums the lost blocks over the volumes that read them.
func countBlocks(r *scrubpb.LostChunk) (n uint64) {
	for _, reader := range r.Readers {
		n += reader.Blocks
	}
	return n
}

// lineageOf returns nil if the file was deleted or this leader is ending.
func (t *Tracker) lineageOf(r *scrubpb.LostChunk) (l *lineage) {
	if t.leader.View(func(v *fsm.View) error { l = newLineage(v, r); return nil }) != nil {
		return nil
	}
	return l
}
