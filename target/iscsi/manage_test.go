package iscsi

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"

	"pstorage/target/internal/reservation"
	"pstorage/target/scsi"
)

// nothingYet checks that no PDU arrives before something else happens. The function that it returns
// receives the later PDU.
func (c *client) nothingYet(t *testing.T) func() pdu {
	t.Helper()
	got := make(chan pdu, 1)
	go func() {
		if p, err := c.tryReceive(); err == nil {
			got <- p
		}
		close(got)
	}()
	synctest.Wait()
	select {
	case p := <-got:
		t.Fatalf("came too early: %x", p.header)
	default:
	}
	return func() pdu { return <-got }
}

func (p *portal) holdDevice() *heldDevice {
	g := newHeldDevice(p.shelf.devs["disk"])
	p.shelf.devs["disk"] = g
	return g
}

func TestAbortedTaskIsNotAnsweredAndTheAbortWaitsForTheDevice(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		g := p.holdDevice()
		c := p.session()
		c.send(c.command(write10(0, 8), 4096, flagWrite), pattern(4096, 1))
		<-g.came
		c.send(c.manage(abortTask, c.tag), nil)
		later := c.nothingYet(t)
		g.release()
		if r := later(); r.opcode() != opTaskResponse || r.header[2] != functionComplete || r.tag() != c.tag {
			t.Errorf("answer: %x", r.header)
		}
		c.good(tur(), 0, nil)
	})
}

func TestAbortOfAFinishedTaskFindsNothing(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		c := p.session()
		c.good(write10(0, 1), 0, pattern(512, 1))
		c.send(c.manage(abortTask, c.tag), nil)
		if r := c.receive(); r.opcode() != opTaskResponse || r.header[2] != functionNoTask {
			t.Errorf("answer: %x", r.header)
		}
	})
}

func TestAbortedTaskThatWaitsForDataIsForgotten(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		c := p.session()
		c.send(c.command(write10(0, 256), 128<<10, flagWrite), nil)
		tag, r2t := c.tag, c.receive()
		c.send(c.manage(abortTask, tag), nil)
		if r := c.receive(); r.opcode() != opTaskResponse || r.header[2] != functionComplete {
			t.Errorf("answer: %x", r.header)
		}
		c.send(c.dataOut(tag, r2t.u32(20), 0, 0, true), pattern(128<<10, 1))
		if got := c.good(read10(0, 8), 4096, nil); !bytes.Equal(got, make([]byte, 4096)) {
			t.Error("an aborted command wrote")
		}
		h := c.command(tur(), 0, 0)
		h.put(16, tag)
		c.send(h, nil)
		if r := c.answer(); r.header[3] != 0 {
			t.Errorf("the tag cannot be used again: %x", r.header)
		}
	})
}

func TestResetWaitsForAllSessionsAndTellsThem(t *testing.T) {
	for _, function := range []byte{resetLU, resetTargetWarm, clearTaskSet} {
		within(t, Config{}, func(t *testing.T, p *portal) {
			g := p.holdDevice()
			a, b := p.session(), p.named("second")
			b.send(b.command(write10(0, 8), 4096, flagWrite), pattern(4096, 1))
			<-g.came
			a.send(a.manage(function, reservedTag), nil)
			later := a.nothingYet(t)
			g.release()
			if r := later(); r.opcode() != opTaskResponse || r.header[2] != functionComplete {
				t.Errorf("answer: %x", r.header)
			}
			if r := b.answer(); r.header[3] != scsi.Good {
				t.Errorf("the other's command, which was done: %x", r.header)
			}
			if function == clearTaskSet {
				a.good(tur(), 0, nil)
				b.expectSense(b.do(tur(), 0, nil), 6, 0x2f00)
				return
			}
			a.expectSense(a.do(tur(), 0, nil), 6, 0x2903)
			b.expectSense(b.do(tur(), 0, nil), 6, 0x2903)
		})
	}
}

// A host that gets no answer waits for its command until the time-out. Then it finds nothing to
// abort, and resets the LUN in its turn.
func TestCommandsThatAnotherHostEndsAreAnswered(t *testing.T) {
	const registerIgnore, preemptAbort = 6, 5
	for name, finish := range map[string]func(*client){
		"reset": func(c *client) { c.send(c.manage(resetLU, reservedTag), nil) },
		"clear": func(c *client) { c.send(c.manage(clearTaskSet, reservedTag), nil) },
		"fence": func(c *client) { c.reserveOut(preemptAbort, 2, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			within(t, Config{}, func(t *testing.T, p *portal) {
				a, b := p.session(), p.named("second")
				b.reserveOut(registerIgnore, 0, 1)
				b.answer()
				a.reserveOut(registerIgnore, 0, 2)
				a.answer()
				b.send(b.command(write10(0, 256), 128<<10, flagWrite), nil)
				tag, r2t := b.tag, b.receive()
				finish(a)
				a.receive()
				b.send(b.dataOut(tag, r2t.u32(20), 0, 0, true), pattern(128<<10, 1))
				if r := b.answer(); r.tag() != tag || r.header[3] != scsi.Busy {
					t.Errorf("answer: %x", r.header)
				}
				a.do(tur(), 0, nil) // takes the unit attention of the reset
				if got := a.good(read10(0, 8), 4096, nil); !bytes.Equal(got, make([]byte, 4096)) {
					t.Error("a command that was ended wrote")
				}
			})
		})
	}
}

// If a host had to send the command again, it would find its own data, and take it for that of
// another host.
func TestACompareAndWriteThatWasDoneIsNotSentAgain(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		g := p.holdDevice()
		a, b := p.session(), p.named("second")
		cdb := make([]byte, 16)
		cdb[0], cdb[13] = 0x89, 1
		b.send(b.command(cdb, 1024, flagWrite), append(make([]byte, 512), pattern(512, 1)...))
		<-g.came
		a.send(a.manage(resetLU, reservedTag), nil)
		synctest.Wait()
		g.release()
		if r := b.answer(); r.header[3] != scsi.Good {
			t.Errorf("answer: %x", r.header)
		}
		if r := a.receive(); r.opcode() != opTaskResponse {
			t.Errorf("answer to the reset: %x", r.header)
		}
		b.expectSense(b.do(tur(), 0, nil), 6, 0x2903)
		if got := b.good(read10(0, 1), 512, nil); !bytes.Equal(got, pattern(512, 1)) {
			t.Error("it was not done")
		}
	})
}

// copyTo returns an EXTENDED COPY of the first 8 blocks of the LUN that it is sent to, and its
// parameter list.
func copyTo(from, to *client) (cdb, list []byte) {
	list = make([]byte, 16+2*32+28)
	list[3], list[11] = 2*32, 28
	for i, c := range []*client{from, to} {
		id := c.good([]byte{0x12, 1, 0x83, 0, 255, 0}, 255, nil)
		d := list[16+32*i:]
		d[0], d[4], d[5], d[7] = 0xe4, 1, 3, 8
		copy(d[8:], id[8:16])
	}
	s := list[16+2*32:]
	s[0], s[3], s[7], s[11] = 2, 24, 1, 8
	return []byte{0x83, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, byte(len(list)), 0, 0}, list
}

// The copy is a task of another LUN, at another target.
func TestResetWaitsForWhatIsCopiedToTheLUN(t *testing.T) {
	for _, function := range []byte{resetLU, resetTargetWarm, clearTaskSet} {
		within(t, Config{}, func(t *testing.T, p *portal) {
			g := p.holdDevice()
			to, second := p.session(), p.named("second")
			from := p.session(append([]string{normalKeys[0], "TargetName=" + DefaultPrefix + "other"}, normalKeys[2:]...)...)
			cdb, list := copyTo(from, to)
			from.send(from.command(cdb, len(list), flagWrite), list)
			<-g.came
			second.send(second.manage(function, reservedTag), nil)
			later := second.nothingYet(t)
			g.release()
			if r := later(); r.opcode() != opTaskResponse || r.header[2] != functionComplete {
				t.Errorf("answer: %x", r.header)
			}
			from.answer()
		})
	}
}

func TestColdResetEndsAllSessions(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		a, b := p.session(), p.named("second")
		a.send(a.manage(resetTargetCold, reservedTag), nil)
		if r := a.receive(); r.opcode() != opTaskResponse || r.header[2] != functionComplete {
			t.Errorf("answer: %x", r.header)
		}
		a.closed()
		b.closed()
	})
}

func TestAbortTaskSetTakesOnlyTheOwnTasks(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		g := p.holdDevice()
		a, b := p.session(), p.named("second")
		a.send(a.command(read10(0, 1), 512, flagRead), nil)
		<-g.came
		a.send(a.command(write10(0, 256), 128<<10, flagWrite), nil)
		a.receive() // R2T
		b.send(b.command(read10(0, 1), 512, flagRead), nil)
		<-g.came
		a.send(a.manage(abortTaskSet, reservedTag), nil)
		later := a.nothingYet(t)
		g.release()
		b.answer()
		if r := later(); r.opcode() != opTaskResponse || r.header[2] != functionComplete {
			t.Errorf("answer: %x", r.header)
		}
	})
}

func TestFunctionsThatCannotBeDoneSaySo(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		c := p.session()
		for function, want := range map[byte]byte{reassignTask: functionNoReassign, clearACA: functionNotSupported, 99: functionNotSupported} {
			c.send(c.manage(function, 1), nil)
			if r := c.receive(); r.opcode() != opTaskResponse || r.header[2] != want {
				t.Errorf("%d: %x", function, r.header)
			}
		}
		h := c.manage(resetLU, reservedTag)
		h[9] = 9
		c.send(h, nil)
		if r := c.receive(); r.header[2] != functionNoLU {
			t.Errorf("reset of LUN 9: %x", r.header)
		}
	})
}

func TestLogoutWaitsForTheDeviceAlsoBehindAnAbort(t *testing.T) {
	for _, aborted := range []bool{false, true} {
		within(t, Config{}, func(t *testing.T, p *portal) {
			g := p.holdDevice()
			c := p.session()
			c.send(c.command(write10(0, 8), 4096, flagWrite), pattern(4096, 1))
			<-g.came
			if aborted {
				c.send(c.manage(abortTask, c.tag), nil)
			}
			c.send(c.logout(), nil)
			later := c.nothingYet(t)
			g.release()
			r := later()
			if aborted {
				if r.opcode() != opTaskResponse {
					t.Errorf("first answer: %x", r.header)
				}
				r = c.receive()
			}
			if r.opcode() != opLogoutReply || r.header[2] != logoutDone {
				t.Errorf("answer: %x", r.header)
			}
			c.closed()
		})
	}
}

func TestLogoutOfAnotherConnectionIsRefused(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		c := p.session()
		for reason, want := range map[byte]byte{logoutConnection: logoutNoCID, 2: logoutNoRecovery} {
			h := c.logout()
			h[1] |= reason
			h[21] = 9
			c.send(h, nil)
			if r := c.receive(); r.opcode() != opLogoutReply || r.header[2] != want {
				t.Errorf("reason %d: %x", reason, r.header)
			}
		}
		c.good(tur(), 0, nil)
	})
}

func TestShutdownFinishesWhatWasBegun(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		g := p.holdDevice()
		c := p.session()
		c.send(c.command(write10(0, 8), 4096, flagWrite), pattern(4096, 1))
		<-g.came
		ended := make(chan error)
		go func() { ended <- p.Shutdown(context.Background()) }()
		later := c.nothingYet(t)
		g.release()
		if r := later(); r.opcode() != opResponse || r.header[3] != 0 {
			t.Errorf("answer: %x", r.header)
		}
		c.closed()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if err := p.Serve(newPipes()); err != ErrClosed {
			t.Errorf("Serve after Shutdown: %v", err)
		}
	})
}

func TestShutdownGivesUpWithItsContextAndLeavesTheDeviceTime(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		g := p.holdDevice()
		c := p.session()
		c.send(c.command(write10(0, 8), 4096, flagWrite), pattern(4096, 1))
		<-g.came
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan error)
		go func() { ended <- p.Shutdown(ctx) }()
		synctest.Wait()
		cancel()
		if err := <-ended; err != context.Canceled {
			t.Error(err)
		}
		c.closed()
		p.shelf.mu.Lock()
		open := p.shelf.open["disk"]
		p.shelf.mu.Unlock()
		if open != 1 {
			t.Error("the volume was closed under a request")
		}
		g.release()
	})
}

func TestLogoutWhileTheServerStopsHoldsNothingUp(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		c := p.session()
		p.Server.mu.Lock()
		for _, x := range p.sessions {
			x.stopping.Store(true) // like stopGently, which the reader has not noticed yet
		}
		p.Server.mu.Unlock()
		c.send(c.logout(), nil)
		if r := c.receive(); r.opcode() != opLogoutReply {
			t.Errorf("answer: %x", r.header)
		}
		c.closed()
	})
}

// slowStore commits only when it is allowed to.
type slowStore struct {
	*reservation.Memory
	may chan struct{} // closed when it may; nil: at once
}

func (s *slowStore) Save(volume [16]byte, state scsi.ReservationState) error {
	if s.may != nil {
		<-s.may
	}
	return s.Memory.Save(volume, state)
}

// reserveOut sends PERSISTENT RESERVE OUT, for the type WRITE EXCLUSIVE - REGISTRANTS ONLY.
func (c *client) reserveOut(action, key, serviceKey byte) {
	list := make([]byte, 24)
	list[7], list[15] = key, serviceKey
	c.send(c.command([]byte{0x5f, action, 5, 0, 0, 0, 0, 0, 24, 0}, len(list), flagWrite), list)
}

// A command that a host has sent before it was fenced is aborted with all of its commands. It must
// not register the host again.
func TestAHostThatIsFencedRegistersNoMore(t *testing.T) {
	const registerIgnore, preemptAbort = 6, 5
	store := &slowStore{Memory: &reservation.Memory{}}
	within(t, Config{Reservations: store}, func(t *testing.T, p *portal) {
		fenced, c := p.session(), p.named("second")
		fenced.reserveOut(registerIgnore, 0, 1)
		fenced.answer()
		c.reserveOut(registerIgnore, 0, 2)
		c.answer()
		store.may = make(chan struct{})
		c.reserveOut(preemptAbort, 2, 1)
		synctest.Wait()
		fenced.reserveOut(registerIgnore, 0, 3)
		fenced.reserveOut(preemptAbort, 3, 2)
		synctest.Wait()
		close(store.may)
		if r := c.answer(); r.header[3] != 0 {
			t.Errorf("status %02x", r.header[3])
		}
		if keys := c.good([]byte{0x5e, 0, 0, 0, 0, 0, 0, 0, 64, 0}, 64, nil)[8:]; !bytes.Equal(keys, []byte{0, 0, 0, 0, 0, 0, 0, 2}) {
			t.Errorf("keys % x", keys)
		}
	})
}
