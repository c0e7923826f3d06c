package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore"
	"pstorage/blockstore/files"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

// sharedFile is a name that all mounts use. It always exists.
type sharedFile struct {
	name     string
	limit    int  // of its length
	replaced bool // by renames; the others get snapshots
}

var sharedFiles = []sharedFile{
	{"log", 4000, false},
	{"config", 4000, true},
	{"growing", 2 * files.MaxSmall, true},
	{"image", 4 * files.MaxSmall, false},
	{"disk", maxFileSize, false},
}

// MountFaults affect the calls of mounts.
var MountFaults = []Fault{
	{"replies to a mount are lost", aClient(func(_ *Sim, r *rand.Rand, c *clientHost) {
		c.losesReplies.Add(1)
		within(r, time.Second, longOutage)
		c.losesReplies.Add(-1)
	})},
	{"a mount hangs for longer than its leases last", aClient(func(s *Sim, r *rand.Rand, c *clientHost) {
		s.trace.logf(c.name, "stopped")
		s.net.freeze(c.name, true)
		within(r, 7*time.Second, pastLease)
		s.net.freeze(c.name, false)
		s.trace.logf(c.name, "continues")
	})},
}

// mount is the file layer of a client process.
type mount struct {
	*files.Client
	s       *Sim
	host    *clientHost
	process *process
}

func (c *clientHost) mount(spaceWait time.Duration) (*mount, error) {
	p, err := c.running()
	if err != nil {
		return nil, err
	}
	names := files.NewClient(files.Config{Meta: lossyMeta{p.meta, c}, Store: p.store, Identity: c.identity(),
		Logger: c.s.trace.logger(c.name), RoomWait: spaceWait, LeftOut: c.s.options.LeftOut})
	return &mount{names, c.s, c, p}, nil
}

func (c *clientHost) identity() blockstore.Identity {
	return blockstore.Identity{ID: [16]byte{byte(c.number), 'c'}, Incarnation: c.incarnation}
}

// unmount ends the process.
func (m *mount) unmount() {
	m.s.trace.logf(m.host.name, "unmounted: %v", m.Close())
	m.process.end()
}

// lossyMeta loses the first reply to each change, while a fault asks for that.
type lossyMeta struct {
	*client.Client
	host *clientHost
}

func (m lossyMeta) loseReply() {
	if m.host.losesReplies.Load() == 0 {
		return
	}
	s, name := m.host.s, m.host.name
	var servers []string
	for _, server := range s.mds {
		servers = append(servers, server.name)
	}
	s.count("lost reply")
	s.net.isolate(name, servers, true, false, true)
	time.AfterFunc(50*time.Millisecond, func() {
		for _, server := range servers {
			s.net.resetConnections(name, server)
		}
		s.net.isolate(name, servers, true, false, false)
	})
}

func (m lossyMeta) WriteContent(ctx context.Context, in *metapb.WriteContentRequest, o ...grpc.CallOption) (*metapb.Inode, error) {
	m.loseReply()
	return m.Client.WriteContent(ctx, in, o...)
}

func (m lossyMeta) MakeInode(ctx context.Context, in *metapb.MakeInodeRequest, o ...grpc.CallOption) (*metapb.Inode, error) {
	m.loseReply()
	return m.Client.MakeInode(ctx, in, o...)
}

func (m lossyMeta) Rename(ctx context.Context, in *metapb.RenameRequest, o ...grpc.CallOption) (*metapb.RenameReply, error) {
	m.loseReply()
	return m.Client.Rename(ctx, in, o...)
}

func (m lossyMeta) RemoveName(ctx context.Context, in *metapb.RemoveNameRequest, o ...grpc.CallOption) (*metapb.RemoveNameReply, error) {
	m.loseReply()
	return m.Client.RemoveName(ctx, in, o...)
}

// createSharedFiles prepares a run with mounts.
func (s *Sim) createSharedFiles(ctx context.Context, admin *client.Client) error {
	if _, err := admin.SetAttributes(ctx, &metapb.SetAttributesRequest{Path: "/", Attributes: attributes(3, 2)}); err != nil {
		return err
	}
	for _, f := range sharedFiles {
		i, err := admin.MakeInode(ctx, &metapb.MakeInodeRequest{Folder: uint64(files.Root), Name: f.name, Mode: 0o600})
		if err != nil {
			return err
		}
		s.fileModel.update(files.ID(i.Id), func(h *fileHistory) { h.mayBeGone = f.replaced })
	}
	return nil
}

// runMounts runs one mount after the other, each until it is killed or the workload ends.
func (c *clientHost) runMounts() {
	for !c.s.stopping() {
		m, err := c.mount(time.Duration(c.rand.IntN(2)) * roomWait)
		if err != nil {
			c.s.must(err)
			return
		}
		done := make(chan struct{})
		r := rand.New(rand.NewPCG(c.rand.Uint64(), 1))
		go func() {
			defer close(done)
			m.work(r)
		}()
		m.work(c.rand)
		<-done
		m.unmount()
		c.s.pause(time.Duration(c.rand.Int64N(int64(time.Second))))
	}
}

func (m *mount) works() bool { return !m.s.stopping() && !isClosed(m.process.done) }

// work is one of a mount's two programs. The file layer lets the programs of a host write a file
// together, which the model cannot judge: they take turns.
func (m *mount) work(r *rand.Rand) {
	for m.works() {
		f := sharedFiles[r.IntN(len(sharedFiles))]
		var err error
		switch n := r.IntN(20); {
		case n < 11:
			err = m.edit(r, f)
		case n < 16:
			err = m.follow(r, f)
		case n < 17 && !f.replaced && f.name != "log": // that one stays small
			m.snapshot(f)
		case f.replaced:
			err = m.replace(r, f)
		}
		m.judge(f.name, err)
		m.idle(r)
	}
}

// idle pauses, sometimes for long enough that timers fire.
func (m *mount) idle(r *rand.Rand) {
	longest := usualIdle / 2
	if r.IntN(10) == 0 {
		longest = 2 * time.Second
	}
	m.s.pause(time.Duration(r.Int64N(int64(longest))))
}

// errGone: a file was replaced between its lookup and its use.
var errGone = errors.New("the file was replaced")

// judge checks an operation's error. Without faults, a file can only be busy.
func (m *mount) judge(name string, err error) {
	if err == nil || errors.Is(err, errGone) {
		return
	}
	number := files.Errno(err)
	m.s.count(number.Error())
	m.s.trace.logf(m.host.name, "%s: %v", name, err)
	expected := []syscall.Errno{syscall.EBUSY}
	if !m.s.faultless() {
		expected = append(expected, syscall.ESTALE, syscall.ENOENT, syscall.ETIMEDOUT, syscall.ENOSPC, syscall.EIO)
	}
	if !slices.Contains(expected, number) && !isClosed(m.process.done) {
		m.s.wrong("%s: %s: %v", m.host.name, name, err)
	}
}

func (m *mount) lookup(name string) (files.ID, error) {
	i, err := m.Lookup(context.Background(), files.Root, name)
	if files.Errno(err) == syscall.ENOENT {
		m.s.wrong("%s does not find %s, which always exists", m.host.name, name)
	}
	return i.ID, err
}

// orGone turns the ENOENT of an open into errGone.
func orGone(err error) error {
	if files.Errno(err) == syscall.ENOENT {
		return errGone
	}
	return err
}

func (m *mount) edit(r *rand.Rand, f sharedFile) error {
	id, err := m.lookup(f.name)
	if err != nil {
		return err
	}
	return m.editFile(r, id, f.limit)
}

// editFile opens a file, changes it and closes it.
func (m *mount) editFile(r *rand.Rand, id files.ID, limit int) error {
	if _, taken := m.host.editing.LoadOrStore(id, true); taken {
		return nil
	}
	defer m.host.editing.Delete(id)
	w, err := m.openWriter(id)
	if err != nil {
		return orGone(err)
	}
	for steps := 1 + r.IntN(8); steps > 0 && err == nil && m.works(); steps-- {
		err = w.step(r, limit)
		m.idle(r)
	}
	if err != nil { // whichever call has seen an error, the others must not hide it
		err = errors.Join(err, w.sync(0), w.sync(1))
	}
	return errors.Join(err, w.close())
}

// follow keeps a file open for a while, and reads it several times.
func (m *mount) follow(r *rand.Rand, shared sharedFile) error {
	id, err := m.lookup(shared.name)
	if err != nil {
		return err
	}
	name, begin := m.newUser("reader", id), m.s.fileModel.tick()
	f, err := m.OpenForReading(context.Background(), id)
	if err != nil {
		return orGone(err)
	}
	for reads := 1 + r.IntN(3); reads > 0 && err == nil; reads-- {
		m.idle(r)
		_, err = m.readFile(name, id, f, begin)
	}
	return errors.Join(err, f.Close())
}

// replace writes a new file and renames it over a shared one. If that is refused, it removes the
// new file.
func (m *mount) replace(r *rand.Rand, f sharedFile) error {
	ctx, temporary := context.Background(), fmt.Sprintf("new%d", m.s.next(&m.s.pathNumber))
	i, err := m.Create(ctx, files.Root, temporary, files.New{Mode: 0o600, Writing: true})
	if err != nil {
		return err
	}
	m.s.fileModel.update(i.ID, func(h *fileHistory) { h.mayBeGone = true })
	if err = m.editFile(r, i.ID, f.limit); err == nil {
		err = m.Rename(ctx, files.Root, temporary, files.Root, f.name, files.Replace)
		m.s.trace.logf(m.host.name, "file %d replaces %s: %v", i.ID, f.name, err)
		if err == nil {
			m.s.count("replace")
		}
		if files.Errno(err) != syscall.EBUSY {
			return err
		}
	}
	if err := m.Remove(ctx, files.Root, temporary, files.Regular); err != nil {
		return err
	}
	m.s.count("remove")
	m.s.fileModel.update(i.ID, func(h *fileHistory) { h.gone = true })
	return err
}

// snapshot takes a snapshot, which makes a volume of a small file under its users.
func (m *mount) snapshot(f sharedFile) {
	ctx, cancel := context.WithTimeout(context.Background(), openTimeout)
	defer cancel()
	id := uuid.New()
	request := &metapb.SnapshotRequest{Paths: []string{"/" + f.name}, Ids: [][]byte{id[:]}}
	_, err := m.process.meta.Snapshot(ctx, request)
	if status.Code(err) == codes.FailedPrecondition {
		err = m.s.snapshotUnheld(ctx, request)
	}
	if m.s.trace.logf(m.host.name, "snapshot of %s: %v", f.name, err); err == nil {
		m.s.count("snapshot")
	}
}

// snapshotUnheld opens a file that no client holds, as the command does, and takes its snapshot.
func (s *Sim) snapshotUnheld(ctx context.Context, request *metapb.SnapshotRequest) error {
	p, err := s.newClientHost(100 + s.next(&s.snapshotIDs)%100).begin()
	if err != nil {
		return err
	}
	defer p.end()
	if _, err = p.store.Open(ctx, request.Paths[0], blockstore.OpenOptions{ReadOnly: true, Now: true}); err == nil {
		_, err = p.meta.Snapshot(ctx, request)
	}
	return err
}

// verifyFiles reads every file after all faults are healed. All must be writable again.
func (s *Sim) verifyFiles() error {
	if len(s.fileModel.ids()) == 0 {
		return nil
	}
	m, err := s.newClientHost(80).mount(0)
	if err != nil {
		return err
	}
	defer m.unmount()
	for _, f := range sharedFiles {
		if _, err := m.lookup(f.name); err != nil {
			return err
		}
	}
	for _, id := range s.fileModel.ids() {
		if err := s.await(healthTimeout, "every file can be opened", func() string { return m.verifyFile(id) }); err != nil {
			return err
		}
	}
	s.checkState()
	return nil
}

// verifyFile reads a file as its writer, and returns the reason why that is not possible yet.
func (m *mount) verifyFile(id files.ID) string {
	var mayBeGone, gone bool
	m.s.fileModel.update(id, func(h *fileHistory) { mayBeGone, gone = h.mayBeGone, h.gone })
	if i, err := m.Stat(context.Background(), id); mayBeGone && (files.Errno(err) == syscall.ENOENT || err == nil && i.Links == 0) {
		return ""
	} else if gone {
		return fmt.Sprintf("file %d was removed, and is still there: %v", id, err)
	}
	w, err := m.openWriter(id)
	if err == nil {
		err = w.close()
	}
	if err != nil {
		return fmt.Sprintf("file %d: %v", id, err)
	}
	return ""
}

// count counts an event of a kind.
func (s *Sim) count(kind string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.done[kind]++
}
