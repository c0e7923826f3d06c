package iscsi

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/blockstore/block"
	"pstorage/internal/claim"
	"pstorage/target/forward/forwardpb"
	"pstorage/target/internal/reservation"
	"pstorage/target/scsi"
)

// twoHosts serve one spanning target from the same volumes and reservations.
type twoHosts struct {
	t       *testing.T
	hosts   [2]*portal
	targets [2]*MemoryTargets
	store   *slowStore
	claims  claim.Memory
	cut     atomic.Bool // the hosts cannot reach each other
}

var hostAddresses = [2]addr{"192.0.2.1:3260", "192.0.2.2:3260"}

func onTwoHosts(t *testing.T, f func(*testing.T, *twoHosts)) {
	synctest.Test(t, func(t *testing.T) {
		x := &twoHosts{t: t, store: &slowStore{Memory: &reservation.Memory{}}}
		for i := range x.hosts {
			x.targets[i] = registry(t)
			x.start(i)
		}
		x.moveTo(0)
		defer func() {
			x.hosts[1].shutdown()
			x.hosts[0].shutdown()
		}()
		f(t, x)
	})
}

func (x *twoHosts) start(i int) {
	relay := func(ctx context.Context, r *forwardpb.Relayed) (*forwardpb.RelayReply, error) {
		if x.cut.Load() {
			return &forwardpb.RelayReply{Refusal: "unreachable"}, nil
		}
		return x.hosts[1-i].ServeRelayed(ctx, r, time.Now().Add(2*time.Second)), nil
	}
	x.hosts[i] = startPortal(x.t, Config{Targets: x.targets[i], Reservations: x.store, Claims: &x.claims, Relay: relay})
	x.hosts[i].shelf.devs = x.hosts[0].shelf.devs
}

func spanningInfo(host, owner int, volume string) TargetInfo {
	return TargetInfo{Name: public, LUNs: []LUN{{Number: 1, Volume: volume, ID: shelfID(volume)}}, Spanning: true, Standby: host != owner,
		Portals: []Portal{{Address: string(hostAddresses[0]), Group: 1, Remote: host != 0}, {Address: string(hostAddresses[1]), Group: 2, Remote: host != 1}},
		Groups:  []scsi.PortGroup{{Tag: uint16(2 - owner), State: scsi.Standby}}}
}

// present changes a target, and waits until its sessions have followed.
func (p *portal) present(info TargetInfo) {
	p.t.Helper()
	if err := errors.Join(p.cfg.Targets.(*MemoryTargets).Put(info), p.Changed(p.t.Context(), info.Name)); err != nil {
		p.t.Fatal(err)
	}
	synctest.Wait()
}

func (x *twoHosts) moveTo(owner int) {
	for _, i := range []int{1 - owner, owner} {
		x.hosts[i].present(spanningInfo(i, owner, "disk"))
	}
}

func (x *twoHosts) login(host int, name string) *client {
	c := x.hosts[host].clientAt(hostAddresses[host])
	c.login("InitiatorName=iqn.test:"+name, "TargetName="+public)
	c.attentions()
	return c
}

// attentions takes the pending unit attentions, and acknowledges each status.
func (c *client) attentions() (codes []uint16) {
	for acknowledged := uint32(0); ; {
		h := c.command(tur(), 0, 0)
		h.put(28, acknowledged)
		c.send(h, nil)
		r := c.answer()
		key, code := senseOf(r)
		if key != 6 {
			return codes
		}
		codes, acknowledged = append(codes, code), r.u32(24)+1
	}
}

func (c *client) expectAnswer(status byte) {
	c.t.Helper()
	if r := c.answer(); r.header[3] != status {
		c.t.Fatalf("status %02x %x, want %02x", r.header[3], r.data, status)
	}
}

func (c *client) register(key byte) {
	c.t.Helper()
	c.reserveOut(6, 0, key)
	c.expectAnswer(scsi.Good)
}

func TestAStandbyPathDescribesTheSameDiskAndOpensNoVolume(t *testing.T) {
	onTwoHosts(t, func(t *testing.T, x *twoHosts) {
		active, standby := x.login(0, "a"), x.login(1, "a")
		for _, cdb := range [][]byte{inquiry(), {0x12, 1, 0x80, 0, 255}, {0x12, 1, 0xb0, 0, 255}, {0x25}, {0x1a, 0, 0x3f, 0, 255}, {0x1a, 0, 0x33, 0, 255},
			{0xa3, 0x0a, 9: 255}, {0x5e, 2, 8: 255}} {
			for _, room := range []int{0, 5, 255} {
				if want, got := active.do(cdb, room, nil), standby.do(cdb, room, nil); !bytes.Equal(got.data, want.data) || got.u32(44) != want.u32(44) {
					t.Errorf("% x with %d bytes: % x, want % x", cdb, room, got.data, want.data)
				}
			}
		}
		standby.expectSense(standby.do(write10(0, 1), 0, pattern(512, 1)), 2, 0x040b)
		if x.hosts[1].shelf.opened("disk") > 0 {
			t.Error("the standby host has opened the volume")
		}
		x.cut.Store(true)
		standby.good([]byte{0xa3, 0x0a, 9: 255}, 255, nil)
		standby.reserveOut(6, 0, 1)
		standby.expectAnswer(scsi.Busy)
	})
}

// Otherwise the path would get a claim, and serve the initiator after the next move.
func TestAStandbyPathRefusesASessionOfAnotherCluster(t *testing.T) {
	onTwoHosts(t, func(t *testing.T, x *twoHosts) {
		for host, p := range x.hosts {
			info := spanningInfo(host, 0, "disk")
			info.LUNs[0].TakenOver = true
			p.present(info)
		}
		c := x.hosts[1].clientAt(hostAddresses[1])
		c.resume()
		c.expectSense(c.do(tur(), 0, nil), 6, 0x3f0e)
	})
}

func TestAPreemptionThroughAStandbyPathWaitsForWritesAndSurvivesAMove(t *testing.T) {
	onTwoHosts(t, func(t *testing.T, x *twoHosts) {
		device := newHeldDevice(block.NewMemory(testSize))
		x.hosts[0].shelf.devs["disk"] = heldWrites{device}
		victim, second, survivor := x.login(0, "a"), x.login(1, "a"), x.login(1, "b")
		victim.register(1)
		second.register(1)
		survivor.register(2)
		survivor.reserveOut(1, 2, 0)
		survivor.expectAnswer(scsi.Good)
		victim.send(victim.command(write10(0, 1), 512, flagWrite), pattern(512, 1))
		<-device.came
		survivor.reserveOut(5, 2, 1)
		later := survivor.nothingYet(t)
		go device.release()
		if victim.answer(); later().header[3] != scsi.Good {
			t.Fatal("PREEMPT AND ABORT has failed")
		}
		x.moveTo(1)
		if got := victim.attentions(); !slices.Equal(got, []uint16{0x2a06}) {
			t.Errorf("unit attentions %x at the old owner", got)
		}
		if got := survivor.attentions(); !slices.Equal(got, []uint16{0x2900}) || x.hosts[0].shelf.opened("disk") > 0 {
			t.Errorf("unit attentions %x; the old owner has %d volumes open", got, x.hosts[0].shelf.opened("disk"))
		}
		survivor.good(write10(0, 1), 0, pattern(512, 2))
		second.attentions()
		second.send(second.command(write10(0, 1), 512, flagWrite), pattern(512, 3))
		second.expectAnswer(scsi.ReservationConflict)
	})
}

// heldWrites holds back only writes.
type heldWrites struct{ *heldDevice }

func (d heldWrites) Submit(batch []*block.Request) {
	if batch[0].Op == block.Write {
		d.heldDevice.Submit(batch)
	} else {
		d.Device.Submit(batch)
	}
}

func TestAWriteFromBeforeTheTakeoverIsRefused(t *testing.T) {
	onTwoHosts(t, func(t *testing.T, x *twoHosts) {
		stalled := x.login(0, "a")
		x.moveTo(1)
		x.moveTo(0)
		for range 8 { // none acknowledges a status
			if r := stalled.do(write10(0, 1), 0, pattern(512, 1)); r.header[3] == scsi.Good {
				t.Fatal("the write was executed")
			}
		}
	})
}

func TestAnInitiatorThatIgnoresExpStatSNLogsInAgainAfterATakeover(t *testing.T) {
	onTwoHosts(t, func(t *testing.T, x *twoHosts) {
		c := x.hosts[1].clientAt(hostAddresses[1])
		c.login("InitiatorName=iqn.test:a", "TargetName="+public)
		x.moveTo(1)
		status := byte(scsi.CheckCondition)
		for i := 0; i < 8 && status == scsi.CheckCondition; i++ { // unit attentions
			status = c.do(write10(0, 1), 0, pattern(512, 1)).header[3]
		}
		if status != scsi.Busy {
			t.Fatalf("status %02x, want BUSY", status)
		}
		if p := c.receive(); p.opcode() != opAsync {
			t.Fatalf("opcode %02x, want the end of the session", p.opcode())
		}
		c.closed()
		x.login(1, "a").good(write10(0, 1), 0, pattern(512, 2))
	})
}

func TestARelayedCommandThatExpiresInTheQueueDoesNothing(t *testing.T) {
	onTwoHosts(t, func(t *testing.T, x *twoHosts) {
		first, late := x.login(0, "a"), x.login(1, "b")
		synctest.Wait()
		x.store.may = make(chan struct{})
		first.reserveOut(6, 0, 1)
		synctest.Wait()
		late.reserveOut(6, 0, 2)
		time.Sleep(3 * time.Second)
		x.cut.Store(true)
		close(x.store.may)
		first.expectAnswer(scsi.Good)
		late.expectAnswer(scsi.Busy)
		if keys := first.good([]byte{0x5e, 0, 8: 255}, 255, nil); len(keys) != 16 {
			t.Errorf("keys % x", keys)
		}
	})
}

func TestAResetThroughAStandbyPathReachesTheOwnerOrIsRejected(t *testing.T) {
	for _, function := range []byte{resetLU, resetTargetWarm} {
		onTwoHosts(t, func(t *testing.T, x *twoHosts) {
			holder, other := x.login(0, "a"), x.login(1, "b")
			for _, cut := range []bool{true, false} {
				x.cut.Store(cut)
				other.send(other.manage(function, 0), nil)
				if got, reset := other.receive().header[2], len(holder.attentions()) > 0; got != functionResponse(cut) || reset == cut {
					t.Errorf("function %d, cut %v: response %d, reset %v", function, cut, got, reset)
				}
			}
		})
	}
}

func TestARestartedStandbyHostKnowsWhichDiskAResumedSessionMeans(t *testing.T) {
	for volume, want := range map[string]uint16{"disk": 0x040b, "other": 0x2500} {
		onTwoHosts(t, func(t *testing.T, x *twoHosts) {
			x.login(1, "host").conn.Close()
			x.hosts[1].shutdown()
			x.start(1)
			for i, host := range x.hosts {
				host.present(spanningInfo(i, 0, volume))
			}
			c := x.hosts[1].clientAt(hostAddresses[1])
			h := loginHeader(c, stageOperational, stageFull)
			h.put(28, 77)
			c.send(h, text(publicKeys...))
			c.receive()
			c.attentions()
			if _, code := senseOf(c.do(tur(), 0, nil)); code != want {
				t.Errorf("with volume %s: sense %04x, want %04x", volume, code, want)
			}
		})
	}
}

func TestAPathThatMissedAChangeIsBlockedLikeTheOthersOfItsInitiator(t *testing.T) {
	for up := range 2 {
		onTwoHosts(t, func(t *testing.T, x *twoHosts) {
			x.login(up, "a")
			x.login(1-up, "a").conn.Close()
			for i, host := range x.hosts {
				host.present(spanningInfo(i, 0, "other"))
			}
			returned := x.login(1-up, "a")
			returned.expectSense(returned.do(write10(0, 1), 0, pattern(512, 1)), 5, 0x2500)
		})
	}
}

func TestLoginsWithoutAnOwnerArePaced(t *testing.T) {
	onTwoHosts(t, func(t *testing.T, x *twoHosts) {
		x.cut.Store(true)
		c, began := x.hosts[1].clientAt(hostAddresses[1]), time.Now()
		c.send(loginHeader(c, stageOperational, stageFull), text(publicKeys...))
		if got := statusOf(c.receive()); got != loginUnavailable || time.Since(began) != refusalDelay {
			t.Errorf("status %04x after %v", got, time.Since(began))
		}
	})
}

func FuzzRelayed(f *testing.F) {
	for _, cdb := range [][]byte{write10(0, 1), {0x5f, 6, 8: 24}, {0x12, 1, 0xb0, 0, 255}, {0x15, 0x10, 0, 0, 24}} {
		for tag := range uint32(3) {
			b, _ := proto.Marshal(&forwardpb.Relayed{Kind: forwardpb.Relayed_COMMAND, Target: public, Tag: tag, Port: "iqn.test:a,i,0x800000000001",
				Lun: 1, Cdb: cdb, Data: pattern(512, 1), MaxIn: 9})
			f.Add(b)
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		r := &forwardpb.Relayed{}
		if proto.Unmarshal(b, r) != nil {
			return
		}
		onTwoHosts(t, func(t *testing.T, x *twoHosts) {
			device := newHeldDevice(block.NewMemory(testSize))
			x.hosts[0].shelf.devs["disk"] = heldWrites{device}
			reply := x.hosts[0].ServeRelayed(t.Context(), r, time.Now().Add(time.Second))
			if len(device.kept) > 0 || len(reply.Data) > int(r.MaxIn) {
				t.Errorf("%d writes, reply %v", len(device.kept), reply)
			}
		})
	})
}
