package iscsi

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/target/internal/netio"
)

// memory returns how much memory sessions hold, and how many tasks and controls they have.
func (p *portal) memory() (held int64, tasks, controls int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.sessions {
		s.mu.Lock()
		held += s.held
		tasks += len(s.tasks)
		controls += s.controls
		s.mu.Unlock()
	}
	return held, tasks, controls
}

func TestClientThatNeverReadsCostsBoundedMemory(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		c := p.session()
		for range 400 { // far beyond the window
			c.send(c.command(read10(0, 1024), 512<<10, flagRead), nil)
		}
		synctest.Wait()
		held, tasks, _ := p.memory()
		if held > p.cfg.SessionBytes || tasks > defaultQueue+maxImmediate+netio.MaxVectors {
			t.Errorf("%d bytes in %d tasks", held, tasks)
		}
		c.conn.Close()
	})
}

func TestAWriteThatWaitsForADiskHoldsUpNoOtherCommand(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		disk := make(chan struct{})
		p.shelf.devs["disk"] = &blocktest.Patient{Device: p.shelf.devs["disk"], Write: func() { <-disk }}
		c := p.session()
		data := pattern(4096, 7)
		for i := range uint32(3) { // the first holds up the reader, the others the goroutine that reads next, or one of the device
			c.send(c.command(write10(8*i, 8), len(data), flagWrite), data)
			c.good(tur(), 0, nil)
		}
		close(disk)
		for range 3 {
			if r := c.answer(); r.header[3] != 0 {
				t.Errorf("write: status %02x", r.header[3])
			}
		}
		if got := c.good(read10(16, 8), 4096, nil); !bytes.Equal(got, data) {
			t.Error("read differs from what was written")
		}
	})
}

// TestASessionEndsWhileItsReaderWaitsForADisk checks that the initiator's next session need not
// wait.
func TestASessionEndsWhileItsReaderWaitsForADisk(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		disk := make(chan struct{})
		p.shelf.devs["disk"] = &blocktest.Patient{Device: p.shelf.devs["disk"], Write: func() { <-disk }}
		data := pattern(4096, 7)
		for range 3 {
			c := p.client()
			c.login(normalKeys...)
			c.send(c.command(write10(0, 8), len(data), flagWrite), data)
		}
		close(disk)
	})
}

func TestImmediateCommandsOfAClientThatNeverReadsAreBounded(t *testing.T) {
	within(t, Config{Queue: 8}, func(t *testing.T, p *portal) {
		c := p.session()
		go func() {
			for {
				h := c.command(read10(0, 8), 4096, flagRead)
				h[0] |= flagImmediate
				c.cmdSN--
				if _, err := c.conn.Write(c.encode(h, nil)); err != nil {
					return
				}
			}
		}()
		synctest.Wait()
		if _, tasks, controls := p.memory(); tasks > 8+maxImmediate+netio.MaxVectors || controls > maxControls+netio.ReceiveBuffer/headerSize {
			t.Errorf("%d tasks, %d other replies", tasks, controls)
		}
		c.conn.Close()
	})
}

func TestPingsOfAClientThatNeverReadsAreBounded(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		c := p.session()
		go func() {
			for {
				h := c.newHeader(opNopOut | flagImmediate)
				h[1] = flagFinal
				h.put(16, 1)
				h.put(20, reservedTag)
				if _, err := c.conn.Write(c.encode(h, pattern(8000, 1))); err != nil {
					return
				}
			}
		}()
		synctest.Wait()
		if _, _, controls := p.memory(); controls == 0 || controls > maxControls+netio.ReceiveBuffer/8000 {
			t.Errorf("%d replies wait", controls)
		}
		start := time.Now()
		c.waitClosed(p)
		if took := time.Since(start); took > writeTimeout+tickInterval {
			t.Errorf("given up after %v", took)
		}
	})
}

// heldAside returns how much memory sessions hold in addition to the buffers of their commands: for
// data that came before there was room for it, and for answers that wait.
func (p *portal) heldAside() (n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.sessions {
		s.mu.Lock()
		for _, e := range slices.Concat(s.built, s.queue[s.first:]) {
			if e.ctl != nil {
				n += int64(len(e.ctl.data))
			}
		}
		for _, t := range s.tasks {
			if t.firstBurst != nil {
				n += ourFirstBurst
			}
		}
		s.mu.Unlock()
	}
	return n
}

// The memory that each client gets in addition to the budget must not add up, however many clients
// there are. Reject PDUs take a little more.
func TestManyClientsCostBoundedMemory(t *testing.T) {
	const clients, each = 8, 100
	for what, request := range map[string]func(c *client) header{
		"pings": func(c *client) header {
			h := c.newHeader(opNopOut | flagImmediate)
			h[1] = flagFinal
			h.put(16, 1)
			h.put(20, reservedTag)
			return h
		},
		"writes": func(c *client) header { return c.command(write10(0, 2048), 1<<20, flagWrite) },
	} {
		t.Run(what, func(t *testing.T) {
			within(t, Config{SessionBytes: 32 << 20, TotalBytes: 32 << 20}, func(t *testing.T, p *portal) {
				defer p.holdDevice().release()
				for i := range clients {
					c := p.named(fmt.Sprint(i))
					defer c.conn.Close()
					go func() {
						for range each {
							if _, err := c.conn.Write(c.encode(request(c), pattern(ourFirstBurst, 1))); err != nil {
								return
							}
						}
					}()
				}
				synctest.Wait()
				if n := p.heldAside(); n < 8<<20 || n > 17<<20+clients*ourFirstBurst {
					t.Errorf("%d bytes", n)
				}
				honest := p.session("InitiatorName=iqn.test:host", "TargetName="+DefaultPrefix+"other", "MaxRecvDataSegmentLength=65536")
				honest.send(request(honest), pattern(ourFirstBurst, 1))
				if r := honest.receive(); r.opcode() != opNopIn && r.opcode() != opR2T {
					t.Errorf("the next client gets %x", r.header)
				}
			})
		})
	}
}

func TestListsForManyClientsAreBounded(t *testing.T) {
	const clients = 32
	targets := &MemoryTargets{}
	for i := range 4000 { // a list of a megabyte
		targets.list = append(targets.list, TargetInfo{Name: fmt.Sprintf("%s%0190d", DefaultPrefix, i)})
	}
	within(t, Config{Targets: targets, SessionBytes: 32 << 20, TotalBytes: 32 << 20}, func(t *testing.T, p *portal) {
		for range clients {
			c := p.client()
			defer c.conn.Close()
			c.login("InitiatorName=iqn.test:host", "SessionType=Discovery", "MaxRecvDataSegmentLength=16777215")
			h := c.newHeader(opText | flagImmediate)
			h[1] = flagFinal
			h.put(20, reservedTag)
			c.send(h, text("SendTargets=All"))
		}
		synctest.Wait()
		if n := p.heldAside(); n < 4<<20 || n > 17<<20+clients*ourFirstBurst {
			t.Errorf("%d bytes", n)
		}
	})
}

// A list of targets is much longer than the request for it, and a request may ask for many lists.
func TestListsForAClientThatNeverReadsAreBounded(t *testing.T) {
	targets, err := NewMemoryTargets()
	for i := range 100 {
		err = errors.Join(err, targets.Put(TargetInfo{Name: fmt.Sprint(DefaultPrefix, strings.Repeat("x", 150), i)}))
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, lists := range []int{1, maxTextKeys} {
		within(t, Config{Targets: targets}, func(t *testing.T, p *portal) {
			c := p.client()
			c.login("InitiatorName=iqn.test:host", "SessionType=Discovery", "MaxRecvDataSegmentLength=16777215")
			h := c.newHeader(opText | flagImmediate)
			h[1] = flagFinal
			h.put(20, reservedTag)
			h.put(24, c.cmdSN)
			request := c.encode(h, bytes.Repeat(text("SendTargets=All"), lists))
			go c.conn.Write(bytes.Repeat(request, netio.ReceiveBuffer/len(request)))
			synctest.Wait()
			if n := p.unsent(); n > 1<<20 {
				t.Errorf("%d lists in a request: %d bytes wait to be sent", lists, n)
			}
			c.conn.Close()
		})
	}
}

// unsent returns how many bytes wait to be sent, without the data of tasks.
func (p *portal) unsent() (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.sessions {
		s.mu.Lock()
		for _, e := range s.queue[s.first:] {
			n += len(e.ctl.data)
		}
		s.mu.Unlock()
	}
	return n
}

// waitClosed waits until the server has no session any more. It reads nothing.
func (c *client) waitClosed(p *portal) {
	for {
		p.mu.Lock()
		n := len(p.sessions)
		p.mu.Unlock()
		if n == 0 {
			return
		}
		time.Sleep(time.Second) // of the bubble's time
	}
}

func TestSilentClientIsAskedAndThenGivenUp(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		c := p.session()
		start := time.Now()
		r := c.receive()
		if r.opcode() != opNopIn || r.tag() != reservedTag || r.u32(20) == reservedTag {
			t.Fatalf("instead of a ping: %x", r.header)
		}
		if asked := time.Since(start); asked < pingAfter || asked > pingAfter+tickInterval {
			t.Errorf("asked after %v", asked)
		}
		h := c.newHeader(opNopOut | flagImmediate) // the answer keeps the session
		h[1] = flagFinal
		h.put(16, reservedTag)
		h.put(20, r.u32(20))
		c.send(h, nil)
		start = time.Now()
		c.closed()
		if took := time.Since(start); took < giveUpTimeout || took > giveUpTimeout+2*tickInterval {
			t.Errorf("given up after %v", took)
		}
	})
}

func TestClientThatOwesDataIsGivenUp(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		c := p.session()
		c.send(c.command(write10(0, 256), 128<<10, flagWrite), nil)
		c.receive()
		start := time.Now()
		ended := make(chan struct{})
		go func() { // it answers pings, but sends no data
			defer close(ended)
			for {
				r, err := c.tryReceive()
				if err != nil {
					return
				}
				h := c.newHeader(opNopOut | flagImmediate)
				h[1] = flagFinal
				h.put(16, reservedTag)
				h.put(20, r.u32(20))
				c.conn.Write(h)
			}
		}()
		<-ended
		if took := time.Since(start); took > dataTimeout+2*tickInterval {
			t.Errorf("given up after %v", took)
		}
	})
}

func TestSegmentLongerThanDeclaredClosesTheConnection(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		c := p.session()
		h := c.command(write10(0, 2048), 1<<20, flagWrite)
		h.setDataLen(ourSegment + 4)
		c.conn.Write(h)
		c.closed()
	})
}

func TestLargeCommandsWaitForMemoryAndAllGetIt(t *testing.T) {
	within(t, Config{SessionBytes: 32 << 20}, func(t *testing.T, p *portal) {
		g := p.holdDevice()
		c := p.session()
		const n = 12 << 20 // a buffer of 16 MiB: two fit
		for range 5 {
			c.send(c.command(read10(0, n/512), n, flagRead), nil)
		}
		synctest.Wait()
		if held, _, _ := p.memory(); held != 32<<20 {
			t.Errorf("%d bytes held", held)
		}
		go g.release()
		for range 5 {
			if r := c.answer(); r.header[3] != 0 || len(r.data) != n {
				t.Fatalf("status %02x, %d bytes", r.header[3], len(r.data))
			}
		}
	})
}

func TestWritesThatWaitForMemoryKeepTheirFirstData(t *testing.T) {
	within(t, Config{SessionBytes: 32 << 20}, func(t *testing.T, p *portal) {
		c := p.session()
		const n = 20 << 20 // only one fits
		a, b := pattern(n, 1), pattern(n, 2)
		first, second := c.command(write10(0, n/512), n, flagWrite), c.command(write10(50000, n/512), n, flagWrite)
		second[1] &^= flagFinal
		c.send(first, a[:4096])
		c.send(second, b[:1000])
		c.send(c.dataOut(second.tag(), reservedTag, 0, 1000, true), b[1000:ourFirstBurst])
		c.answerR2T(t, a, 4096)
		if r := c.answer(); r.tag() != first.tag() || r.header[3] != 0 {
			t.Fatalf("answer: %x", r.header)
		}
		c.answerR2T(t, b, ourFirstBurst)
		if r := c.answer(); r.tag() != second.tag() || r.header[3] != 0 {
			t.Fatalf("answer: %x", r.header)
		}
		if got := c.good(read10(50000, n/512), n, nil); string(got) != string(b) {
			t.Error("other data read")
		}
	})
}

func TestSessionThatHoldsAllMemoryDoesNotStopOthers(t *testing.T) {
	within(t, Config{SessionBytes: 32 << 20, TotalBytes: 32 << 20}, func(t *testing.T, p *portal) {
		g := p.holdDevice()
		greedy := p.session()
		greedy.send(greedy.command(read10(0, 50000), 25600000, flagRead), nil)
		<-g.came
		other := p.session("InitiatorName=iqn.test:host", "TargetName="+DefaultPrefix+"other")
		other.good(read10(0, 1024), 512<<10, nil)
		other.send(other.command(read10(0, 8192), 4<<20, flagRead), nil) // needs memory that is not free
		later := other.nothingYet(t)
		go g.release()
		greedy.answer()
		if r := later(); r.opcode() != opDataIn {
			t.Errorf("answer: %x", r.header)
		}
		other.answer()
	})
}

// A write that fails while it waits for memory must leave the queue: otherwise the data of its
// successor would be lost.
func TestWriteThatFailsWhileItWaitsLeavesTheQueue(t *testing.T) {
	within(t, Config{SessionBytes: 32 << 20}, func(t *testing.T, p *portal) {
		c := p.session()
		want := pattern(64<<10, 3)
		c.good(write10(0, 128), 0, want)
		const n = 20 << 20 // only one fits
		first, second := c.command(write10(1000, n/512), n, flagWrite), c.command(write10(50000, n/512), n, flagWrite)
		second[1] &^= flagFinal
		c.send(first, nil)
		c.receive() // an R2T that it never answers
		c.send(second, want[:1000])
		c.send(c.dataOut(second.tag(), reservedTag, 7, 1000, true), want[1000:2000])
		c.expectSense(c.answer(), 0xb, 0x4b00)
		synctest.Wait()
		read := c.command(read10(0, 64), 32<<10, flagRead)
		c.send(read, nil)
		synctest.Wait()
		c.send(c.manage(abortTask, first.tag()), nil)
		c.receive()
		r := c.answer()
		if r.header[3] != 0 || string(r.data) != string(want[:32<<10]) {
			t.Errorf("status %02x, %d bytes that are not those written", r.header[3], len(r.data))
		}
	})
}

// crowd lets initiators of a volume whose device hangs send more than there is memory for: reads,
// or writes with their data.
func (p *portal) crowd(volume string, write bool) *heldDevice {
	g := newHeldDevice(p.shelf.devs[volume])
	p.shelf.devs[volume] = g
	for i := range 8 {
		c := p.session(fmt.Sprintf("InitiatorName=iqn.test:%d", i), "TargetName="+DefaultPrefix+volume)
		go func() {
			for {
				if _, err := c.tryReceive(); err != nil {
					return
				}
			}
		}()
		for range 100 {
			if write {
				c.send(c.command(write10(0, 128), 64<<10, flagWrite), pattern(64<<10, 1))
			} else {
				c.send(c.command(read10(0, 2048), 1<<20, flagRead), nil)
			}
		}
	}
	synctest.Wait()
	return g
}

func TestVolumesThatHangLeaveMemoryToTheOthers(t *testing.T) {
	for _, write := range []bool{false, true} {
		within(t, Config{TotalBytes: 64 << 20}, func(t *testing.T, p *portal) {
			p.shelf.devs["a"] = block.NewMemory(testSize)
			defer p.crowd("disk", write).release()
			defer p.crowd("a", write).release()
			c := p.session("InitiatorName=iqn.test:host", "TargetName="+DefaultPrefix+"other")
			c.good(read10(0, 8192), 4<<20, nil)
		})
	}
}

func TestALUNWhoseVolumeHasItsShareHoldsUpNoOther(t *testing.T) {
	targets, err := NewMemoryTargets(TargetInfo{Name: DefaultPrefix + "disk", LUNs: []LUN{{Number: 1, Volume: "disk"}}},
		TargetInfo{Name: public, LUNs: []LUN{{Number: 0, Volume: "disk"}, {Number: 300, Volume: "other"}}})
	if err != nil {
		t.Fatal(err)
	}
	within(t, Config{TotalBytes: 64 << 20, Targets: targets}, func(t *testing.T, p *portal) {
		defer p.crowd("disk", false).release()
		c := p.several()
		h := c.command(read10(0, 8192), 4<<20, flagRead)
		h[9] = 0
		c.send(h, nil) // waits for memory
		for range 3 {
			if r := c.at(300, read10(0, 4096), 2<<20, nil); r.header[3] != 0 {
				t.Errorf("status %02x", r.header[3])
			}
		}
	})
}
