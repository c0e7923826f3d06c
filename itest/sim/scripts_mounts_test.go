package sim

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"pstorage/blockstore/files"
	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
)

// Lengths that make a small file, and a volume.
const (
	smallLength  = 1000
	volumeLength = 2 * files.MaxSmall
)

// onMounts returns a script with two mounts, on which a file has been written and closed.
func onMounts(length int, script func(s *stage, a, b *mount, id files.ID)) func(*stage) {
	return func(s *stage) {
		admin, err := s.metaClient("admin")
		s.need(err)
		defer admin.Close()
		s.need(s.createSharedFiles(context.Background(), admin))
		var both [2]*mount
		for i := range both {
			host := s.newClientHost(i + 1)
			s.clients = append(s.clients, host)
			both[i], err = host.mount(time.Hour)
			s.need(err)
			defer both[i].unmount()
		}
		id, err := both[0].lookup("config")
		s.need(err)
		w := s.writer(both[0], id)
		s.need(w.write(0, length, 1))
		s.need(w.sync(0))
		s.need(w.close())
		script(s, both[0], both[1], id)
	}
}

func (s *stage) writer(m *mount, id files.ID) *fileWriter {
	w, err := m.openWriter(id)
	s.need(err)
	return w
}

// expect records a finding unless a call has ended with this error number.
func (s *stage) expect(what string, err error, want syscall.Errno) {
	if files.Errno(err) != want {
		s.wrong("%s: %v, want %v", what, err, want)
	}
}

// hang freezes a mount until its leases are over, and meanwhile has something else happen.
func (s *stage) hang(m *mount, meanwhile func()) {
	s.net.freeze(m.host.name, true)
	time.Sleep(inactive)
	meanwhile()
	s.net.freeze(m.host.name, false)
	time.Sleep(3 * time.Second)
}

// overtakenWriter: a writer hangs, another host writes, and the first tries to continue (R18).
func overtakenWriter(length int) func(*stage) {
	return onMounts(length, func(s *stage, a, b *mount, id files.ID) {
		first := s.writer(a, id)
		s.need(first.write(0, 512, 2))
		s.need(first.sync(0))
		s.hang(a, func() {
			second := s.writer(b, id)
			s.need(second.write(0, 512, 3))
			s.need(second.close())
		})
		_ = first.write(512, 100, 4) // the model judges what succeeds
		_ = first.close()
	})
}

// syncAcrossHang has a writer's commit applied before its mount hangs, and acknowledged afterward.
// The mount then takes its copy of a small file for recent.
func (s *stage) syncAcrossHang(m *mount, w *fileWriter, meanwhile func()) {
	s.need(w.append(10))
	s.net.isolate(m.host.name, s.metaNames(), true, false, true)
	synced := make(chan error, 1)
	go func() { synced <- w.sync(0) }()
	time.Sleep(50 * time.Millisecond)
	s.net.freeze(m.host.name, true)
	s.net.isolate(m.host.name, s.metaNames(), true, false, false)
	time.Sleep(pastLease)
	meanwhile()
	s.net.freeze(m.host.name, false)
	s.need(<-synced)
}

// readerBesideOvertakenWriter: a file that is opened after another host's commit does not show the
// copy of a local writer, which has not noticed that commit yet.
func readerBesideOvertakenWriter(newLength int, appends bool) func(*stage) {
	return onMounts(smallLength, func(s *stage, a, b *mount, id files.ID) {
		first := s.writer(a, id)
		s.syncAcrossHang(a, first, func() {
			second := s.writer(b, id)
			s.need(second.write(0, newLength, 3))
			s.need(second.close())
		})
		if appends {
			s.expect("append after the late reply", first.append(10), syscall.ESTALE)
		}
		begin := s.fileModel.tick()
		f, err := a.OpenForReading(context.Background(), id)
		s.need(err)
		defer f.Close()
		_, err = a.readFile("the reader", id, f, begin)
		s.expect("read beside the writer", err, syscall.ESTALE)
		s.expect("the writer's close", first.close(), syscall.ESTALE)
		_, err = a.readFile("the reader", id, f, begin)
		s.expect("read after the writer's close", err, 0)
	})
}

func TestOpeningAFileRevealsThatItsWriterWasOvertaken(t *testing.T) {
	for _, length := range []int{smallLength, volumeLength} {
		for _, appends := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d bytes, appends %t", length, appends), func(t *testing.T) {
				playWithoutFindings(t, 1, readerBesideOvertakenWriter(length, appends))
			})
		}
	}
}

// readerBesideWriter: a local reader does not disturb a writer with uncommitted changes, even if a
// snapshot has turned the file into a volume.
func readerBesideWriter(s *stage, a, b *mount, id files.ID) {
	w := s.writer(a, id)
	for _, meanwhile := range []func(){func() {}, func() { b.snapshot(sharedFile{name: "config"}) }} {
		s.need(w.append(7))
		meanwhile()
		f, err := a.OpenForReading(context.Background(), id)
		s.need(err)
		_, err = a.readFile("the reader", id, f, s.fileModel.tick())
		s.expect("read", err, 0)
		s.expect("sync", w.sync(0), 0)
		s.need(f.Close())
	}
	s.expect("close", w.close(), 0)
}

// lostAppend: every descriptor must report the loss, although one has been closed by a child.
func lostAppend(s *stage, a, b *mount, id files.ID) {
	w := s.writer(a, id)
	s.need(w.append(1000))
	s.hang(a, func() {
		other := s.writer(b, id)
		s.need(other.write(0, 1, 9))
		s.need(other.close())
	})
	s.expect("the child's close", w.descriptors[0].Commit(context.Background()), syscall.ESTALE)
	s.expect("sync", w.sync(0), syscall.ESTALE)
	s.expect("sync of the other descriptor", w.sync(1), syscall.ESTALE)
	_ = w.close()
}

// unsyncedAppend: nobody asks for a commit before the mount is killed.
func unsyncedAppend(s *stage, a, b *mount, id files.ID) {
	w := s.writer(a, id)
	s.need(w.append(1001))
	time.Sleep(2 * time.Second)
	w.acknowledged("the timer", 0, nil)
	a.process.kill()
	time.Sleep(40 * time.Second) // recovery takes a volume over
	s.need(s.writer(b, id).close())
}

// secondWriter: a file has one writer, also under a new leader.
func secondWriter(s *stage, a, b *mount, id files.ID) {
	w := s.writer(a, id)
	for _, m := range s.mds {
		m.stop()
	}
	for _, m := range s.mds {
		s.need(m.start())
	}
	_, err := b.openWriter(id)
	s.expect("the second writer", err, syscall.EBUSY)
	s.expect("removal", b.Remove(context.Background(), files.Root, "config", files.Regular), syscall.EBUSY)
	s.expect("write", w.append(10), 0)
	s.expect("close", w.close(), 0)
	s.need(s.writer(b, id).close())
}

// removedUnderReader: a volume stays, and the reader of a small file keeps it.
func removedUnderReader(s *stage, a, b *mount, id files.ID) {
	ctx := context.Background()
	f, err := b.OpenForReading(ctx, id)
	s.need(err)
	defer f.Close()
	before, err := f.Info(ctx)
	s.need(err)
	i, err := a.Create(ctx, files.Root, "new", files.New{Mode: 0o600})
	s.need(err)
	s.fileModel.update(i.ID, func(*fileHistory) {})
	want := syscall.Errno(0)
	if before.Size > files.MaxSmall {
		want = syscall.EBUSY
		s.expect("removal", a.Remove(ctx, files.Root, "config", files.Regular), want)
		_, err := a.process.meta.Remove(ctx, &metapb.RemoveRequest{Path: "/config"})
		s.expect("removal by a command", err, want)
	}
	s.expect("replacement", a.Rename(ctx, files.Root, "new", files.Root, "config", files.Replace), want)
	time.Sleep(2 * time.Second)
	_, err = b.readFile("the reader", id, f, s.fileModel.tick())
	s.expect("read", err, 0)
	if after, err := f.Info(ctx); err != nil || after.Size != before.Size {
		s.wrong("the open file has %d bytes, and had %d: %v", after.Size, before.Size, err)
	}
}

// snapshotUnderWriter: the writer continues, and a rename does not delete the snapshot.
func snapshotUnderWriter(s *stage, a, b *mount, id files.ID) {
	w := s.writer(a, id)
	s.need(w.append(7))
	s.need(w.sync(0))
	b.snapshot(sharedFile{name: "config"})
	_, err := b.openWriter(id)
	s.expect("the second writer", err, syscall.EBUSY)
	s.expect("append", w.append(7), 0)
	s.expect("close", w.close(), 0)
	s.expect("rename", a.Rename(context.Background(), files.Root, "log", files.Root, "config", files.Replace), syscall.EBUSY)
}

// removedWhileFull: a write that waits for space holds up no removal, and can be ended.
func removedWhileFull(s *stage, a, _ *mount, id files.ID) {
	w := s.writer(a, id)
	s.need(w.write(0, volumeLength, 2))
	for _, c := range s.servers {
		s.fill(s.rand, c)
	}
	written := make(chan error, 1)
	go func() { written <- w.append(chunkSize / 2) }()
	s.until("the write waits", func() bool { return a.WaitsForSpace(id) })
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	s.expect("removal", a.Remove(ctx, files.Root, "config", files.Regular), 0)
	a.StopWaitingForSpace(id)
	s.expect("the write", <-written, syscall.ENOSPC)
	s.heal()
	_, err := a.Create(ctx, files.Root, "config", files.New{Mode: 0o600})
	s.need(err)
	_ = w.close()
}

// lostWithPower: the device reports the loss to one flush, and every descriptor must learn of it.
func lostWithPower(s *stage, a, _ *mount, id files.ID) {
	w := s.writer(a, id)
	s.need(w.write(0, 4096, 2))
	for _, c := range s.servers {
		c.stop(true)
	}
	for _, c := range s.servers {
		s.need(c.back())
	}
	s.expect("sync", w.sync(0), syscall.EIO)
	s.expect("the child's close", w.descriptors[1].Commit(context.Background()), syscall.EIO)
	s.expect("sync of the other descriptor", w.sync(1), syscall.EIO)
	s.expect("the next sync", w.sync(1), 0)
	_ = w.close()
}

func TestMountsInScriptedSituations(t *testing.T) {
	effort.Slow(t)
	for _, length := range []int{smallLength, volumeLength} {
		for name, script := range map[string]func(*stage, *mount, *mount, files.ID){
			"lost append": lostAppend, "unsynced append": unsyncedAppend, "second writer": secondWriter,
			"removed under a reader": removedUnderReader, "snapshot under a writer": snapshotUnderWriter,
			"reader beside a writer": readerBesideWriter,
		} {
			t.Run(fmt.Sprintf("%s, %d bytes", name, length), func(t *testing.T) { playWithoutFindings(t, 1, onMounts(length, script)) })
		}
	}
	t.Run("lost with power", func(t *testing.T) { playWithoutFindings(t, 1, onMounts(volumeLength, lostWithPower)) })
	t.Run("removed while full", func(t *testing.T) { playWithoutFindings(t, 1, onMounts(volumeLength, removedWhileFull)) })
}
