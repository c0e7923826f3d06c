package leader

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

const (
	// reopenTimeout is how long a new leader waits for mounts to report their open files.
	reopenTimeout = 3 * RenewEvery
	// writerWait is how long one OpenInode waits for another writer to close the file.
	writerWait = time.Second
)

// openFiles knows which files the mounts have open. It gives a small file one writer at a time, and
// keeps a file from being removed while another host uses it.
//
// Only the leader's memory has this, so opening a file costs no log entry. An entry expires like a
// lease. No stored data depends on it: a writer whose entry has expired fails on the revision.
type openFiles struct {
	since     time.Time
	inherited uint64 // files up to this number may have been opened under an earlier leader

	mu       sync.Mutex
	users    map[uint64]map[string]fileUser // by file and client
	removing map[uint64]int                 // removals in progress: the file cannot be opened
	starting []*fsm.LUNFiles                // about to be served: mounts cannot open them for writing
	changed  chan struct{}                  // closed and replaced when a user gives something up
	swept    time.Time
}

// fileUser is one client's use of a file.
type fileUser struct {
	host                  string
	incarnation, sequence uint64
	write                 bool // it is the only writer of a small file
	writable              bool // a program has the file open for writing in a mount
	until                 time.Time
}

func newOpenFiles(inherited uint64) *openFiles {
	return &openFiles{since: time.Now(), inherited: inherited, users: map[uint64]map[string]fileUser{},
		removing: map[uint64]int{}, changed: make(chan struct{})}
}

// lastNode returns the highest file number in use, or the highest possible one if that is unknown.
func lastNode(c Consensus) (last uint64) {
	if c.View(func(v *fsm.View) error { last = v.LastNode(); return nil }) != nil {
		return math.MaxUint64
	}
	return last
}

// checkKnown fails while a file may have users that this leader has not heard from.
func (o *openFiles) checkKnown(f *fsm.File) error {
	if !f.Node.Directory && f.ID <= o.inherited && time.Since(o.since) < reopenTimeout {
		return fmt.Errorf("%s: mounts are reporting their open files to a new leader: %w", f.Path, ErrNotYet)
	}
	return nil
}

// other returns a user of a file other than the caller, if there is one. mu is held.
func (o *openFiles) other(file uint64, caller *metapb.Client, writersOnly bool) (fileUser, bool) {
	for id, u := range o.users[file] {
		if id != string(caller.GetId()) && (u.write || !writersOnly) && time.Now().Before(u.until) {
			return u, true
		}
	}
	return fileUser{}, false
}

// checkWriter returns an error that wraps kind if another client is the writer of a small file.
// It remains that when a snapshot makes a volume of the file, until it takes the lease.
func (o *openFiles) checkWriter(f *fsm.File, caller *metapb.Client, kind error) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.checkWriterLocked(f, caller, kind)
}

func (o *openFiles) checkWriterLocked(f *fsm.File, caller *metapb.Client, kind error) error {
	if u, found := o.other(f.ID, caller, true); found {
		return fmt.Errorf("%s: %w: it is open for writing on host %s", f.Path, kind, u.host)
	}
	return nil
}

// setLocked stores a client's state, unless a later one is known. A writer that finds another one
// counts as a reader.
func (o *openFiles) setLocked(c *metapb.Client, s *metapb.OpenState) {
	id := string(c.Id)
	old, known := o.users[s.Id][id]
	if known && (old.incarnation > c.Incarnation || old.incarnation == c.Incarnation && old.sequence > s.Sequence) {
		return
	}
	_, taken := o.other(s.Id, c, true)
	u := fileUser{host: c.Host, incarnation: c.Incarnation, sequence: s.Sequence,
		write: s.Mode == metapb.OpenState_WRITE && !taken, writable: c.Mount && !s.ReadOnly, until: time.Now().Add(LeaseTime)}
	switch {
	case s.Mode == metapb.OpenState_CLOSED:
		o.forgetLocked(s.Id, id)
	case o.users[s.Id] == nil:
		o.users[s.Id] = map[string]fileUser{id: u}
	default:
		o.users[s.Id][id] = u
	}
	stoppedWriting := old.write && !u.write || old.writable && !u.writable
	if known && (s.Mode == metapb.OpenState_CLOSED || stoppedWriting) {
		close(o.changed)
		o.changed = make(chan struct{})
	}
}

func (o *openFiles) forgetLocked(file uint64, client string) {
	if delete(o.users[file], client); len(o.users[file]) == 0 {
		delete(o.users, file)
	}
}

// renew stores a client's states, and now and then forgets the entries that have expired.
func (o *openFiles) renew(c *metapb.Client, states []*metapb.OpenState) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range states {
		o.setLocked(c, s)
	}
	if time.Since(o.swept) < LeaseTime {
		return
	}
	o.swept = time.Now()
	for file, users := range o.users {
		for id, u := range users {
			if u.until.Before(o.swept) {
				o.forgetLocked(file, id)
			}
		}
	}
}

// await calls try with mu held until it succeeds, and returns its last error after limit.
func (o *openFiles) await(ctx context.Context, limit time.Duration, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		o.mu.Lock()
		err, changed := try(), o.changed
		o.mu.Unlock()
		if err == nil {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return err
		}
	}
}

// open registers a user. A writer of a small file waits briefly for the previous one.
func (o *openFiles) open(ctx context.Context, f *fsm.File, c *metapb.Client, s *metapb.OpenState) error {
	exclusive := s.Mode == metapb.OpenState_WRITE && f.Node.Small != 0
	if err := o.checkKnown(f); err != nil && exclusive {
		return err
	}
	if !exclusive { // the writer of a volume takes the lease instead
		s = &metapb.OpenState{Id: s.Id, Mode: metapb.OpenState_READ, Sequence: s.Sequence, ReadOnly: s.ReadOnly}
	}
	return o.await(ctx, writerWait, func() error {
		if o.removing[f.ID] > 0 {
			return fmt.Errorf("%s is being removed: %w", f.Path, ErrNotYet)
		}
		if err := o.checkWriterLocked(f, c, errInUse); err != nil && exclusive {
			return err
		}
		o.setLocked(c, s)
		return nil
	})
}

// beginRemoval waits up to recallTimeout for other clients to close a file, and keeps them from
// opening it until end is called. The readers of a small file do not count: they keep its content.
func (o *openFiles) beginRemoval(ctx context.Context, f *fsm.File, caller *metapb.Client) (end func(), err error) {
	err = o.await(ctx, recallTimeout, func() error {
		if u, found := o.other(f.ID, caller, f.Node.Small != 0); found {
			return fmt.Errorf("%s: %w: it is open in a mount on host %s; close it there", f.Path, fsm.ErrInUse, u.host)
		}
		o.removing[f.ID]++
		return nil
	})
	if err != nil {
		return nil, err
	}
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.removing[f.ID]--; o.removing[f.ID] == 0 {
			delete(o.removing, f.ID)
		}
		close(o.changed)
		o.changed = make(chan struct{})
	}, nil
}

// OpenInode registers that a mount has a file open, and describes the file as it is afterwards.
func (l *Leader) OpenInode(ctx context.Context, in *metapb.OpenInodeRequest) (*metapb.OpenInodeReply, error) {
	if err := checkClient(in.Client); err != nil {
		return nil, posixStatus(err)
	}
	f, err := l.fileOf(in.State.GetId())
	if err == nil {
		err = errors.Join(notTrashed(f), l.checkPrimary(f))
	}
	if err == nil {
		err = l.opens.open(ctx, f, in.Client, in.State)
	}
	if err == nil && in.Write { // after the registration, which a target that starts now will find
		err = l.checkNotServed(f, in.Client)
	}
	if err == nil && in.Content && f.Node.Small != 0 {
		err = l.Verify(ctx)
	}
	if err != nil {
		return nil, posixStatus(err)
	}
	out := &metapb.OpenInodeReply{}
	err = l.View(func(v *fsm.View) error {
		if f, err = v.File(f.ID); err != nil {
			return err
		}
		if err := checkNotGone(f, in.Client); err != nil { // the registration may have waited for its removal
			return err
		}
		if out.Inode = inode(f); in.Content {
			out.Content = v.Content(f.ID)
		}
		return nil
	})
	return out, posixStatus(err)
}

// checkNotGone refuses a file that is in the trash, or that another host has unlinked and deletes
// when it closes the file.
func checkNotGone(f *fsm.File, caller *metapb.Client) error {
	if h := f.Node.Holder; f.Node.Removed && h != nil && !bytes.Equal(h.Id, caller.Id) {
		return fmt.Errorf("%s: %w", f.Path, fsm.ErrNotFound)
	}
	return notTrashed(f)
}

// RenewOpens prolongs, changes or ends a mount's registrations.
func (l *Leader) RenewOpens(_ context.Context, in *metapb.RenewOpensRequest) (*metapb.RenewOpensReply, error) {
	if err := checkClient(in.Client); err != nil {
		return nil, Status(err)
	}
	if len(in.States) > maxHeld {
		return nil, Status(invalid("cannot renew %d files at once; the maximum is %d", len(in.States), maxHeld))
	}
	l.opens.renew(in.Client, in.States)
	return &metapb.RenewOpensReply{}, nil
}
