package scsi

import (
	"testing"
	"testing/synctest"

	"pstorage/blockstore/block"
)

// slowWrites holds writes back until it is told to continue, and executes all other requests.
type slowWrites struct {
	block.Device
	onward chan struct{}
}

func (s *slowWrites) Submit(batch []*block.Request) {
	if batch[0].Op != block.Write {
		s.Device.Submit(batch)
		return
	}
	kept := []*block.Request{batch[0]}
	go func() {
		<-s.onward
		s.Device.Submit(kept)
	}()
}

func TestSanitizeBeginsWhenWritesUnderWayHaveEnded(t *testing.T) {
	for name, write := range map[string]func(*rig) *Task{
		"write":      func(r *rig) *Task { return r.run(cdb16(opWrite16, 0, 8, 4), pattern(4, 1), 0) },
		"write same": func(r *rig) *Task { return r.run(cdb16(opWriteSame16, 0, 8, 4096), pattern(1, 1), 0) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { sanitizeDuring(t, write) })
		})
	}
}

func sanitizeDuring(t *testing.T, write func(*rig) *Task) {
	r := newRig(t, Options{})
	slow := &slowWrites{r.mem, make(chan struct{})}
	r.lu.dev = slow
	written, erased := make(chan *Task, 1), make(chan *Task, 1)
	go func() { written <- write(r) }()
	synctest.Wait()
	go func() { erased <- r.run(sanitize(saBlockErase), nil, 0) }()
	synctest.Wait()
	if len(erased) > 0 {
		t.Error("it has ended while a write was at the device")
	}
	r.bad(keyNotReady, ascSanitizing, cdb16(opWrite16, 0, 8, 4), pattern(4, 2))
	close(slow.onward)
	if task := <-written; task.Status != Good {
		t.Errorf("the write: %s", describeSense(task))
	}
	if task := <-erased; task.Status != Good {
		t.Errorf("SANITIZE: %s", describeSense(task))
	}
	if !block.IsZero(r.read(0, 5000)) {
		t.Error("the write came after it")
	}
}

// A write that was admitted before SANITIZE began, but whose data arrives later, must not be
// executed.
func TestWritesThatWaitForTheirDataAreRefusedOnceSanitizeHasBegun(t *testing.T) {
	r := newRig(t, Options{})
	late := &Task{}
	late.Reset()
	copy(late.CDB[:], cdb16(opWrite16, 0, 8, 1))
	late.CDBLen, late.OutMax = 16, 512
	r.Prepare(late)
	if late.failed() {
		t.Fatal(describeSense(late))
	}
	late.Buf = pattern(1, 1)
	h := &heldBack{Device: r.mem, came: make(chan struct{}), onward: make(chan struct{})}
	r.lu.dev = h
	done := make(chan *Task)
	go func() { done <- r.run(sanitize(saBlockErase), nil, 0) }()
	<-h.came
	if v := late.Start(); v != Done || late.Status != CheckCondition || late.sense.code != ascSanitizing {
		t.Errorf("verdict %d, %s", v, describeSense(late))
	}
	close(h.onward)
	<-done
}

// If the transport gives up a task at the device, the task no longer counts as a writer once the
// transport releases it.
func TestAbandonedWritesDoNotHoldUpSanitize(t *testing.T) {
	r := newRig(t, Options{})
	doomed := &Task{}
	doomed.Reset()
	copy(doomed.CDB[:], cdb16(opWrite16, 0, 8, 1))
	doomed.CDBLen, doomed.OutMax = 16, 512
	doomed.Req.Done = make(waiter, 1)
	r.Prepare(doomed)
	doomed.Buf = pattern(1, 1)
	if v := doomed.Start(); v != Submit {
		t.Fatal(v)
	}
	r.lu.Submit([]*block.Request{&doomed.Req})
	doomed.Release()
	r.good(sanitize(saBlockErase), nil)
	if n := r.lu.writeCount.n.Load(); n != 0 {
		t.Errorf("%d writers are left", n)
	}
}

// takeover is how another host takes a LUN to which a copy is writing.
type takeover struct {
	reserved bool // by the host that copies
	take     func(other *rig)
}

// A host that takes a LUN gets the answer when no copy of another host writes there any more.
func TestNothingIsCopiedToALogicalUnitThatWasTaken(t *testing.T) {
	for name, x := range map[string]takeover{
		"PREEMPT AND ABORT of a registration": {false, func(o *rig) { o.mustOut(prPreemptAbort, writeExclusive, 0xb, 0xa) }},
		"PREEMPT AND ABORT of a reservation":  {true, func(o *rig) { o.mustOut(prPreemptAbort, writeExclusive, 0xb, 0xa) }},
		"PREEMPT":                             {true, func(o *rig) { o.mustOut(prPreempt, writeExclusive, 0xb, 0xa) }},
		"RESERVE":                             {false, func(o *rig) { o.mustOut(prReserve, writeExclusive, 0xb, 0) }},
		"reset": {false, func(o *rig) {
			gone := make(chan struct{})
			o.lu.EndCopies(func() { close(gone) })
			<-gone
			o.lu.Reset()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { takeDuringCopy(t, x) })
		})
	}
}

func takeDuringCopy(t *testing.T, x takeover) {
	a, b := coupled(t, sameHost)
	other := b.on(b.attach("iqn.test:other,i,0x1"))
	b.register(0xa)
	other.register(0xb)
	if x.reserved {
		b.mustOut(prReserve, writeExclusive, 0xa, 0)
	}
	a.good(cdb16(opWrite16, 0, 0, 3<<11), pattern(3<<11, 1))
	writes := 0
	slow := &slowWrites{&noticed{b.mem, func(r *block.Request) {
		if r.Op == block.Write {
			writes++
		}
	}}, make(chan struct{})}
	b.lu.dev = slow
	list := copyList(1, [][]byte{cscd(a.lu.naa(), 512), cscd(b.lu.naa(), 4096)}, [][]byte{blocks(0, 0, 1, 3<<11, 0, 0)})
	copied, taken := make(chan *Task, 1), make(chan struct{})
	go func() { copied <- a.run(copyCDB(list), list, 0) }()
	synctest.Wait()
	go func() {
		x.take(other)
		close(taken)
	}()
	synctest.Wait()
	select {
	case <-taken:
		t.Error("answered while a copy was writing")
	default:
	}
	close(slow.onward)
	<-taken
	if task := <-copied; task.Status == Good || writes != 1 {
		t.Errorf("the copy: status %02x after %d writes", task.Status, writes)
	}
	if n := len(b.lu.copyWriters); n != 0 {
		t.Errorf("%d copies are left", n)
	}
}

func TestSanitizeWaitsForACopyFromAnotherLogicalUnit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := coupled(t, sameHost)
		slow := &slowWrites{b.mem, make(chan struct{})}
		b.lu.dev = slow
		a.good(cdb16(opWrite16, 0, 0, 8), pattern(8, 1))
		list := copyList(1, [][]byte{cscd(a.lu.naa(), 512), cscd(b.lu.naa(), 4096)}, [][]byte{blocks(0, 0, 1, 8, 0, 0)})
		copied, erased := make(chan *Task, 1), make(chan *Task, 1)
		go func() { copied <- a.run(copyCDB(list), list, 0) }()
		synctest.Wait()
		go func() { erased <- b.run(sanitize(saBlockErase), nil, 0) }()
		synctest.Wait()
		if len(erased) > 0 {
			t.Error("it has ended while the copy was writing")
		}
		close(slow.onward)
		if task := <-copied; task.Status != Good {
			t.Errorf("the copy: %s", describeSense(task))
		}
		if task := <-erased; task.Status != Good {
			t.Errorf("SANITIZE: %s", describeSense(task))
		}
		if !block.IsZero(b.in(cdb16(opRead16, 0, 0, 1), 4096)) || a.lu.writeCount.n.Load()+b.lu.writeCount.n.Load() != 0 {
			t.Error("the copy came after it, or still counts")
		}
	})
}
