package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

// In a run with Operations, the seed chooses this many operations on a tree of volumes: requests,
// snapshots of one or several volumes, clones, switches to snapshots, flattening, and deletions.
// With some seeds there is one operation at a time. Then an error is a finding, unless the run
// injects faults. With other seeds several operations run at once.
//
// The model is the history (history.go). When a volume is switched to a snapshot, the history
// treats it as a new volume that begins with the snapshot's data, like a clone.

const (
	maxVolumes     = 6
	maxInFlight    = 4
	burst          = 3                      // operations that begin together, on average
	slowestDisk    = 40 * time.Millisecond  // for one request, with seeds that make disks slow
	operationGap   = 50 * time.Millisecond  // on average
	gapAmongFaults = 300 * time.Millisecond // the same in a run with faults
	maxAmongFaults = 12                     // operations in progress; most of them wait for something
	requestsAtOnce = 6                      // at most, in one operation
	askTimeout     = 5 * time.Second        // for one answer of the metadata servers
)

// tree runs the operations.
type tree struct {
	*Sim
	rand *rand.Rand
	calm bool // no faults, and one operation at a time
	meta *client.Client

	mu       sync.Mutex
	branches []*branch
}

// branch is the name of a volume, with the client that has it open.
type branch struct {
	path string
	turn chan struct{} // held to open, close, switch or remove the volume. It is no mutex, as virtual time would stand still while a goroutine waits for it
	user atomic.Pointer[user]
}

func newBranch(path string) *branch { return &branch{path: path, turn: make(chan struct{}, 1)} }

// growTree runs all operations.
func (s *Sim) growTree() {
	m, err := s.metaClient("admin")
	if err != nil {
		s.wrong("%v", err)
		return
	}
	defer m.Close()
	t := &tree{Sim: s, meta: m, rand: rand.New(rand.NewPCG(s.options.Seed, 9))}
	for _, v := range s.allVolumes() {
		t.branches = append(t.branches, newBranch(v.path))
	}
	gap, underWay := operationGap, 1+t.rand.IntN(2)*(maxInFlight-1)
	if len(s.options.Faults) > 0 {
		gap, underWay = gapAmongFaults, maxAmongFaults
	}
	if t.calm = underWay == 1; !t.calm {
		t.slowDown()
	}
	slots := make(chan struct{}, underWay)
	var going sync.WaitGroup
	for range s.options.Operations {
		slots <- struct{}{}
		if s.stopping() {
			break
		}
		o, r := t.choose(), rand.New(rand.NewPCG(t.rand.Uint64(), 1))
		going.Go(func() {
			if o.do(t, r) {
				t.count(o)
			}
			<-slots
		})
		if t.calm || t.rand.IntN(burst) == 0 {
			s.pause(time.Duration(t.rand.ExpFloat64() * float64(gap)))
		}
	}
	going.Wait()
	for _, b := range t.branches {
		t.leave(b)
	}
	for _, c := range s.clients {
		c.turn <- struct{}{}
		c.clear()
		<-c.turn
	}
}

// slowDown makes disks slow with half of the seeds, some more than others. So many requests are in
// flight while a layer begins, is merged, or is copied from.
func (t *tree) slowDown() {
	if t.rand.IntN(2) == 0 {
		return
	}
	for _, c := range t.servers {
		c.slow.set(time.Duration(t.rand.Int64N(int64(slowestDisk))))
	}
}

// operation is a kind of operation.
type operation struct {
	name  string
	share int                          // percent of all operations
	do    func(*tree, *rand.Rand) bool // returns whether it came about
}

var kinds = []operation{
	{"requests", 56, (*tree).request},
	{"snapshots", 13, (*tree).snapshot},
	{"deletions of snapshots", 7, (*tree).deleteSnapshot},
	{"clones", 6, (*tree).branchOff},
	{"switches", 4, (*tree).switchBack},
	{"flattenings", 4, (*tree).flatten},
	{"looks at snapshots", 4, (*tree).look},
	{"openings", 3, (*tree).reopen},
	{"removals of volumes", 3, (*tree).remove},
}

// choose chooses the next operation.
func (t *tree) choose() *operation {
	n := t.rand.IntN(100)
	for i := range kinds {
		if n -= kinds[i].share; n < 0 {
			return &kinds[i]
		}
	}
	return &kinds[0]
}

func (t *tree) count(o *operation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.done[o.name]++
}

// check handles the end of an operation. An error is a finding if the run has given no reason for
// it.
func (t *tree) check(err error, format string, args ...any) bool {
	if err == nil {
		return true
	}
	t.trace.logf("tree", "%s: %v", fmt.Sprintf(format, args...), err)
	if t.calm && status.Code(err) != codes.FailedPrecondition {
		t.wrong("%s: %v", fmt.Sprintf(format, args...), err)
	}
	return false
}

// ask sends a question to the metadata servers until they give a definite answer.
func (t *tree) ask(question func(context.Context, metapb.MetaClient) error) error {
	for end := time.Now().Add(healthTimeout); ; time.Sleep(askTimeout / 20) {
		ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
		err := question(ctx, t.meta)
		cancel()
		switch status.Code(err) {
		case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Unknown:
		default:
			return err
		}
		if time.Now().After(end) {
			t.wrong("the metadata servers have not answered for %v: %v", healthTimeout, err)
			return err
		}
	}
}

func (t *tree) anyBranch(r *rand.Rand) *branch {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.branches[r.IntN(len(t.branches))]
}

func (t *tree) branchAt(path string) *branch {
	t.mu.Lock()
	defer t.mu.Unlock()
	if i := slices.IndexFunc(t.branches, func(b *branch) bool { return b.path == path }); i >= 0 {
		return t.branches[i]
	}
	return nil
}

// anySnapshot returns a snapshot that no operation has asked to delete.
func (t *tree) anySnapshot(r *rand.Rand) *volumeSnapshot {
	live := t.liveSnapshots()
	if len(live) == 0 {
		return nil
	}
	return live[r.IntN(len(live))]
}

// use returns the client that has a volume open. If none has, it opens the volume.
func (t *tree) use(r *rand.Rand, b *branch) (*user, error) {
	b.turn <- struct{}{}
	defer func() { <-b.turn }()
	return t.open(r, b)
}

// open is use for a caller that holds the turn.
func (t *tree) open(r *rand.Rand, b *branch) (*user, error) {
	if u := b.user.Load(); u != nil && !u.over.Load() && !isClosed(u.p.done) {
		return u, nil
	}
	t.close(b)
	p, err := t.clients[r.IntN(len(t.clients))].running()
	if err != nil {
		return nil, err
	}
	u, err := p.open(b.path, openTimeout, blockstore.OpenOptions{})
	if err == nil {
		b.user.Store(u)
	}
	return u, err
}

// close closes a volume. The caller holds the turn.
func (t *tree) close(b *branch) {
	u := b.user.Swap(nil)
	if u == nil || isClosed(u.p.done) {
		return
	}
	if err := u.dev.Close(); !errors.Is(err, block.ErrLostLease) {
		t.check(err, "closing %s", b.path)
	}
}

func (t *tree) leave(b *branch) {
	b.turn <- struct{}{}
	t.close(b)
	<-b.turn
}

// request sends requests to a volume.
func (t *tree) request(r *rand.Rand) bool {
	b := t.anyBranch(r)
	u, err := t.use(r, b)
	if !t.check(err, "opening %s", b.path) {
		return false
	}
	var going sync.WaitGroup
	for range 1 + r.IntN(requestsAtOnce) {
		one := rand.New(rand.NewPCG(r.Uint64(), 1))
		going.Go(func() { u.request(one) })
		if t.calm {
			going.Wait()
		}
	}
	going.Wait()
	return true
}

// reopen closes a volume and opens it again, perhaps on another machine.
func (t *tree) reopen(r *rand.Rand) bool {
	b := t.anyBranch(r)
	t.leave(b)
	_, err := t.use(r, b)
	return t.check(err, "opening %s", b.path)
}

// snapshot takes snapshots of some volumes together.
func (t *tree) snapshot(r *rand.Rand) bool {
	paths := []string{t.anyBranch(r).path}
	for r.IntN(3) == 0 {
		if p := t.anyBranch(r).path; !slices.Contains(paths, p) {
			paths = append(paths, p)
		}
	}
	for _, p := range paths {
		if b := t.branchAt(p); b != nil {
			_, err := t.use(r, b)
			t.check(err, "opening %s", p)
		}
	}
	all, err := t.takeSnapshots(paths...)
	if !t.check(err, "a snapshot of %v", paths) {
		return false
	}
	if r.IntN(4) == 0 {
		t.read(r, all[0])
	}
	return true
}

// look reads a snapshot.
func (t *tree) look(r *rand.Rand) bool {
	sn := t.anySnapshot(r)
	return sn != nil && t.read(r, sn)
}

// read reads a snapshot with a client process that may have volumes open.
func (t *tree) read(r *rand.Rand, sn *volumeSnapshot) bool {
	p, err := t.clients[r.IntN(len(t.clients))].running()
	if err == nil {
		err = p.readSnapshot(sn)
	}
	return t.check(err, "reading %s of %s", sn.name, sn.v.path)
}

// deleteSnapshot deletes a snapshot, which may have several children. The metadata servers must
// refuse that while it is protected.
func (t *tree) deleteSnapshot(r *rand.Rand) bool {
	sn := t.anySnapshot(r)
	if sn == nil || sn.deleted.Swap(true) {
		return false
	}
	remove := func(ctx context.Context, m metapb.MetaClient) error {
		_, err := m.DeleteSnapshot(ctx, &metapb.DeleteSnapshotRequest{Id: sn.id})
		return err
	}
	protect := func(protected bool) error {
		return t.ask(func(ctx context.Context, m metapb.MetaClient) error {
			_, err := m.ProtectSnapshot(ctx, &metapb.ProtectSnapshotRequest{Id: sn.id, Protected: protected})
			return err
		})
	}
	if r.IntN(4) == 0 && t.check(protect(true), "protecting %s", sn.name) {
		if err := t.ask(remove); status.Code(err) != codes.FailedPrecondition && status.Code(err) != codes.NotFound {
			t.wrong("%s of %s is protected, and deleting it ends with: %v", sn.name, sn.v.path, err)
		}
		t.check(protect(false), "unprotecting %s", sn.name)
	}
	err := t.ask(remove)
	if status.Code(err) == codes.FailedPrecondition { // it has clones
		sn.deleted.Store(false)
	}
	t.trace.logf("tree", "deletes %s of %s: %v", sn.name, sn.v.path, err)
	return err == nil
}

// branchOff creates a clone.
func (t *tree) branchOff(r *rand.Rand) bool {
	t.mu.Lock()
	full := len(t.branches) >= maxVolumes
	t.mu.Unlock()
	sn := t.anySnapshot(r)
	if full || sn == nil || !t.read(r, sn) || !sn.known() {
		return false
	}
	path := t.newPath()
	t.trace.logf("tree", "makes %s of %s of %s", path, sn.name, sn.v.path)
	err := t.ask(func(ctx context.Context, m metapb.MetaClient) error {
		f, err := m.Clone(ctx, &metapb.CloneRequest{Path: sn.v.path, Snapshot: sn.name, NewPath: path})
		if status.Code(err) == codes.AlreadyExists { // the answer was lost
			f, err = m.Lookup(ctx, &metapb.LookupRequest{Path: path})
		}
		if err == nil {
			_, err = t.opened(f)
		}
		return err
	})
	return t.check(err, "a clone of %s of %s", sn.name, sn.v.path) && t.add(path)
}

// switchBack switches a volume to one of its snapshots.
func (t *tree) switchBack(r *rand.Rand) bool {
	sn := t.anySnapshot(r)
	if sn == nil || !t.read(r, sn) || !sn.known() {
		return false
	}
	b := t.branchAt(sn.v.path)
	if b == nil {
		return false
	}
	b.turn <- struct{}{}
	defer func() { <-b.turn }()
	t.close(b)
	t.trace.logf("tree", "switches %s to %s", b.path, sn.name)
	file := uint64(0)
	err := t.ask(func(ctx context.Context, m metapb.MetaClient) error {
		if file == 0 {
			f, err := m.Lookup(ctx, &metapb.LookupRequest{Path: b.path})
			if err != nil {
				return err
			}
			file = f.Id
		}
		_, err := m.SwitchSnapshot(ctx, &metapb.SwitchSnapshotRequest{Id: sn.id, File: file})
		if nobody(err) {
			if _, e := t.open(r, b); e != nil {
				t.trace.logf("tree", "opening %s before it is switched: %v", b.path, e)
			}
			t.close(b)
			return status.Error(codes.Unavailable, "it was left unclean")
		}
		return err
	})
	return t.check(err, "switching %s to %s", b.path, sn.name)
}

// nobody reports whether an operation was refused because no client has the volume open.
func nobody(err error) bool {
	return slices.ContainsFunc(status.Convert(err).Details(), func(d any) bool { _, is := d.(*metapb.NoHolder); return is })
}

// flatten flattens a volume, or sometimes stops that.
func (t *tree) flatten(r *rand.Rand) bool {
	b := t.anyBranch(r)
	if _, err := t.use(r, b); !t.check(err, "opening %s", b.path) {
		return false
	}
	cancel := r.IntN(4) == 0
	err := t.ask(func(ctx context.Context, m metapb.MetaClient) error {
		_, err := m.Flatten(ctx, &metapb.FlattenRequest{Path: b.path, Cancel: cancel})
		return err
	})
	t.trace.logf("tree", "flattens %s, cancel %v: %v", b.path, cancel, err)
	return t.check(err, "flattening %s", b.path)
}

// remove removes a volume with its snapshots, unless they have clones, and creates a new one in its
// place.
func (t *tree) remove(r *rand.Rand) bool {
	b := t.anyBranch(r)
	b.turn <- struct{}{}
	defer func() { <-b.turn }()
	t.close(b)
	err := t.ask(func(ctx context.Context, m metapb.MetaClient) error {
		_, err := m.Remove(ctx, &metapb.RemoveRequest{Path: b.path})
		return err
	})
	t.trace.logf("tree", "removes %s: %v", b.path, err)
	if err != nil && status.Code(err) != codes.NotFound {
		t.check(err, "removing %s", b.path)
		return false
	}
	t.forget(b.path)
	path := t.newPath()
	err = t.ask(func(ctx context.Context, m metapb.MetaClient) error {
		f, err := m.Create(ctx, &metapb.CreateRequest{Path: path, Size: 2 * chunkSize, Attributes: attributes(2, 1)})
		if status.Code(err) == codes.AlreadyExists {
			f, err = m.Lookup(ctx, &metapb.LookupRequest{Path: path})
		}
		if err == nil {
			t.addVolume(&volume{number: t.next(&t.volumeNumber), path: path, file: f.Id})
		}
		return err
	})
	return t.check(err, "creating %s", path) && t.add(path)
}

// add adds a new volume to the tree.
func (t *tree) add(path string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.branches = append(t.branches, newBranch(path))
	return true
}

// forget removes a volume and its snapshots from the tree.
func (t *tree) forget(path string) {
	t.mu.Lock()
	t.branches = slices.DeleteFunc(t.branches, func(b *branch) bool { return b.path == path })
	t.mu.Unlock()
	t.Sim.mu.Lock()
	defer t.Sim.mu.Unlock()
	t.volumes = slices.DeleteFunc(t.volumes, func(v *volume) bool { return v.path == path })
}
