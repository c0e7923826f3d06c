package vhost

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"math"
	"os"
	"slices"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/itest/harness/effort"
	"pstorage/target/vhost/vhosttest"
)

// overtake has the writes in slots 1 and 3 held, and reads in slots 2 and 4 complete.
func overtake(r *rig, q *vhosttest.Queue) (held []*block.Request) {
	r.hold(block.Write)
	for slot := 1; slot <= 3; slot += 2 {
		q.Data(slot)[0] = byte(slot)
		q.Add(slot, write(int64(slot)*512, 512))
		q.Add(slot+1, read(0, 512))
	}
	done := counted(r.t, r.socket.metrics.bytes[block.Read])
	must(r.t, q.Kick())
	await(r.t, "the reads", func() bool { return counted(r.t, r.socket.metrics.bytes[block.Read]) == done+1024 })
	return r.takeHeld(r.t, 2)
}

func checkOvertaken(t *testing.T, q *vhosttest.Queue) {
	t.Helper()
	if slots := answers(t, q, 4); !slices.Equal(slices.Sorted(slices.Values(slots)), []int{1, 2, 3, 4}) {
		t.Fatalf("answers for slots %v", slots)
	}
	used := q.UsedIndex()
	if do(t, q, read(0, 2048), vhosttest.OK); q.Data(0)[512] != 1 || q.Data(0)[1536] != 3 || q.UsedIndex() != used+1 {
		t.Error("a write was lost, or a request was answered twice")
	}
}

func TestUnansweredRequestsAreRepeatedAfterACrash(t *testing.T) {
	for _, migrated := range []bool{false, true} {
		r := serve(t, newDisk())
		g, q := r.connect(vhosttest.Options{})
		if migrated { // the new region begins at a used index other than 0
			do(t, q, flush, vhosttest.OK)
			_, err := g.Stop()
			must(t, err)
			g.DropInflight()
			must(t, g.Connect(r.path))
		}
		held := overtake(r, q)
		r.crash()
		failAll(held, block.ErrIO)
		resumed := r.resumed.Load()
		must(t, g.Connect(serve(t, r.disk).path))
		if checkOvertaken(t, q); r.resumed.Load() == resumed {
			t.Error("the volume was not told that a guest resumes")
		}
	}
}

func TestAHypervisorMayReconnectWithoutAHandshake(t *testing.T) {
	r := serve(t, newDisk())
	g, q := r.connect(vhosttest.Options{})
	held := overtake(r, q)
	r.crash()
	failAll(held, block.ErrIO)
	must(t, g.DialSilently(r.path))
	if bases, err := g.Stop(); err == nil {
		t.Errorf("the server has made up the bases %v", bases)
	}
	must(t, g.Start())
	checkOvertaken(t, q)
}

func TestACrashDuringAMigrationNeedsNoInflightRegion(t *testing.T) {
	r := serve(t, newDisk())
	g, q := r.connect(vhosttest.Options{})
	must(t, g.StartLog())
	held := overtake(r, q)
	r.crash()
	failAll(held, block.ErrIO)
	g.DropInflight()
	must(t, g.Connect(serve(t, r.disk).path))
	checkOvertaken(t, q)
}

func TestAShutdownLeavesWaitingRequestsToTheNextProcess(t *testing.T) {
	t.Parallel()
	r := serve(t, newDisk())
	g, q := r.connect(vhosttest.Options{})
	failAll(overtake(r, q), block.ErrNoSpace)
	r.set(func() { r.fails = func(*block.Request) error { return block.ErrNoSpace } })
	must(t, r.socket.Close(context.Background()))
	r.set(func() { r.fails = nil })
	must(t, g.Connect(serve(t, r.disk).path))
	checkOvertaken(t, q)
}

func TestANewConnectionWaitsForTheWritesOfADeadOne(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	r := serve(t, newDisk())
	g, q := r.connect(vhosttest.Options{})
	held := overtake(r, q)
	g.Disconnect()
	await(t, "the end", func() bool { return block.Abandoned(held[0]) })
	_, q = r.connect(vhosttest.Options{})
	q.Data(0)[0] = 9
	q.Add(0, write(512, 512))
	must(t, q.Kick())
	await(t, "the new write", func() bool { return counted(t, r.socket.metrics.waiting) == 1 })
	r.release(held)
	answers(t, q, 1)
	if do(t, q, read(512, 512), vhosttest.OK); q.Data(0)[0] != 9 {
		t.Error("the old write has overtaken the new one")
	}
}

func TestAMigrationLogsPagesAndDrains(t *testing.T) {
	r := serve(t, newDisk())
	g, q := r.connect(vhosttest.Options{})
	r.hold(block.Read)
	q.Add(1, read(0, 8192))
	q.Add(2, write(0, 8192))
	answers(t, q, 1)
	held := r.takeHeld(t, 1)
	must(t, g.StartLog()) // the read began earlier
	stopped := make(chan []uint16)
	go func() {
		bases, _ := g.Stop()
		stopped <- append(bases, q.UsedIndex())
	}()
	await(t, "the stop", func() bool { return block.Hurried(held[0]) })
	r.release(held)
	if got := <-stopped; !slices.Equal(got, []uint16{2, 2}) {
		t.Errorf("base and used index are %v", got)
	}
	const page = vhosttest.PageSize
	if got, want := g.DirtyPages(), []uint64{q.UsedRing, q.Slot(1), q.Slot(1) + page, q.Slot(1) + 2*page}; !slices.Equal(got, want) {
		t.Errorf("dirty pages %x, want %x", got, want)
	}
	answers(t, q, 1)
	must(t, g.Start()) // the migration was cancelled
	if do(t, q, flush, vhosttest.OK); r.resumed.Load() != 0 {
		t.Error("a guest that has never left is treated as resuming")
	}
}

func TestRequestsWaitForSpaceAndForTheLease(t *testing.T) {
	effort.Slow(t)
	for _, cause := range []error{block.ErrNoSpace, block.ErrLostLease} {
		t.Run(cause.Error(), func(t *testing.T) {
			t.Parallel()
			r := serve(t, newDisk())
			_, q := r.connect(vhosttest.Options{})
			held := overtake(r, q)
			if cause == block.ErrLostLease {
				r.set(func() { r.fails, r.openErr = func(*block.Request) error { return cause }, errors.New("busy") })
			}
			if failAll(held, cause); cause == block.ErrLostLease {
				await(t, "an attempt to open", func() bool { _, problem := r.socket.Status(); return problem == "busy" })
				r.set(func() { r.fails, r.openErr = nil, nil })
			}
			checkOvertaken(t, q)
			if reopened := r.resumed.Load() > 0; reopened != (cause == block.ErrLostLease) || q.Status(1) != vhosttest.OK {
				t.Errorf("reopened: %v, status %d", reopened, q.Status(1))
			}
		})
	}
}

func TestAFencedGuestGetsErrorsAndANewOneDoesNotStart(t *testing.T) {
	t.Parallel()
	r := serve(t, newDisk())
	_, q := r.connect(vhosttest.Options{})
	r.set(func() {
		r.fails, r.openErr = func(*block.Request) error { return block.ErrLostLease }, block.ErrDetached
	})
	do(t, q, write(0, 512), vhosttest.IOError)
	g, _ := r.connect(vhosttest.Options{})
	if _, err := g.Capacity(); err == nil {
		t.Error("a hypervisor can start on a detached volume")
	}
}

func TestARunningGuestNeverContinuesOnOtherData(t *testing.T) {
	t.Parallel()
	first, second := serve(t, newDisk()), serve(t, newDisk())
	second.info.Contents++
	g, q := first.connect(vhosttest.Options{})
	held := overtake(first, q)
	first.crash()
	failAll(held, block.ErrIO)
	second.set(func() {
		second.fails = func(*block.Request) error { t.Error("a request has reached the other volume"); return nil }
	})
	must(t, g.Connect(second.path))
	await(t, "the refusal", func() bool { _, problem := second.socket.Status(); return problem == errReplaced.Error() })
	g.Disconnect()
	await(t, "the end", func() bool { return counted(t, second.socket.metrics.connections) == 0 })
	must(t, g.Connect(first.path))
	checkOvertaken(t, q)
}

func TestAGuestContinuesIfItsFormerServerKnewNoContents(t *testing.T) {
	t.Parallel()
	d := newDisk()
	d.info.Contents = 0
	first, second := serve(t, d), serve(t, &disk{Memory: d.Memory, info: newDisk().info})
	g, q := first.connect(vhosttest.Options{})
	held := overtake(first, q)
	first.crash()
	failAll(held, block.ErrIO)
	must(t, g.Connect(second.path))
	checkOvertaken(t, q)
}

func TestALossThatTheGuestMissesIsReportedAgain(t *testing.T) {
	r := serve(t, newDisk())
	_, q := r.connect(vhosttest.Options{})
	r.hold(block.Flush)
	q.Add(0, flush)
	must(t, q.Kick())
	held := r.takeHeld(t, 1)
	r.crash()
	if failAll(held, block.ErrLostWrites); r.unheard.Load() != 1 {
		t.Error("the loss was dropped")
	}
}

// The golden region is that of a process that died after it had published the answer for head 2,
// and before it had cleared that head.
func TestTheInflightRegionKeepsItsFormat(t *testing.T) {
	golden, err := os.ReadFile("testdata/inflight.hex")
	must(t, err)
	f := inflight{queues: 1, queueSize: 4}
	f.data = make([]byte, f.minimumSize())
	f.setHeader(diskSize, identity{[16]byte{0xab, 15: 0xcd}, 7})
	record, err := f.record(0, 4)
	must(t, err)
	record.begin(math.MaxUint16)
	for i, head := range []uint16{3, 2, 0} {
		record.setSequence(head, uint64(i+1))
	}
	if got := hex.Dump(f.data); !bytes.Equal([]byte(got), golden) {
		t.Errorf("the region is\n%s", got)
	}
	r := ring{size: 4, usedRing: make([]byte, 64)}
	r.putUsed(math.MaxUint16, 2, 1)
	for range 2 {
		if got, err := record.unanswered(&r, 0); err != nil || !slices.Equal(got, []ticket{{3, 1}, {0, 3}}) {
			t.Errorf("unanswered requests %v, %v", got, err)
		}
	}
}

func TestARingMayBeLargerThanItsInflightRequest(t *testing.T) {
	r := serve(t, newDisk())
	g, _ := r.connect(vhosttest.Options{Queues: 2, QueueSize: secondRecordEntries, InflightSize: 128, SlotBytes: vhosttest.PageSize})
	held := overtake(r, g.Queues[1])
	r.crash()
	failAll(held, block.ErrIO)
	must(t, g.Connect(serve(t, r.disk).path))
	checkOvertaken(t, g.Queues[1])
	do(t, g.Queues[0], flush, vhosttest.OK)
}

func TestRecordsOfLargeRingsKeepTheirPlace(t *testing.T) {
	const secondQueue = 64 + 2*128 + 8256
	f := inflight{queues: 2, queueSize: 4}
	f.data = make([]byte, f.size())
	record, err := f.record(1, 8)
	must(t, err)
	if &record[0] != &f.data[secondQueue] {
		t.Error("the record has moved")
	}
	if _, err := f.record(0, 2*secondRecordEntries); !errors.Is(err, errRecord) {
		t.Errorf("a record that overlaps the next one: %v", err)
	}
	f.data = f.data[:f.minimumSize()]
	if _, err := f.record(0, 8); !errors.Is(err, errRecord) {
		t.Errorf("a region without such records: %v", err)
	}
}
