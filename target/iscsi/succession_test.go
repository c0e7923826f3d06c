package iscsi

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/target/scsi"
)

// again logs an initiator of the public target in once more, and returns how long that has taken.
func (p *portal) again() (*client, time.Duration) {
	began := time.Now()
	c := p.client()
	c.login(publicKeys...)
	return c, time.Since(began)
}

func (c *client) expectStatus(lun int, want byte) {
	c.t.Helper()
	if r := c.at(lun, tur(), 0, nil); r.header[3] != want {
		c.t.Errorf("LUN %d: status %02x, want %02x", lun, r.header[3], want)
	}
}

func TestLoginWaitsForWhatEndsSoon(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		g := p.holdDevice()
		old := p.session()
		old.send(old.command(write10(0, 1), 512, flagWrite), pattern(512, 1))
		<-g.came
		c := p.client()
		c.send(loginHeader(c, stageOperational, stageFull), text(normalKeys...))
		old.closed()
		later := c.nothingYet(t)
		g.release()
		if r := later(); statusOf(r) != loginSuccess {
			t.Errorf("status %04x", statusOf(r))
		}
		c.expectSense(c.do(tur(), 0, nil), 6, 0x2900)
		c.good(tur(), 0, nil)
	})
}

// Commands of the old session at the device of one LUN keep the new session from that LUN, and from
// no other.
func TestALUNThatHangsIsBusyForTheNextSessionAlone(t *testing.T) {
	within(t, Config{Targets: registry(t)}, func(t *testing.T, p *portal) {
		_, g := p.writing()
		var c *client
		for range 3 { // a host that tries again finds the same
			var took time.Duration
			if c, took = p.again(); took > reinstatementTimeout {
				t.Errorf("logged in after %v", took)
			}
			c.expectSense(c.at(300, tur(), 0, nil), 6, 0x2900)
			c.expectStatus(300, scsi.Good)
			c.expectSense(c.at(0, tur(), 0, nil), 6, 0x2900)
			c.expectStatus(0, scsi.Busy)
		}
		if r := c.at(0, []byte{0x12, 0, 0, 0, 96, 0}, 96, nil); r.header[3] != scsi.Good {
			t.Errorf("INQUIRY: status %02x", r.header[3])
		}
		if n := len(p.Sessions(public)); n != 1 {
			t.Errorf("%d sessions are listed", n)
		}
		for _, function := range []byte{abortTaskSet, resetLU} {
			h := c.manage(function, reservedTag)
			h[9] = 0
			c.send(h, nil)
		}
		later := c.nothingYet(t)
		g.release()
		if r := later(); r.opcode() != opTaskResponse || c.receive().opcode() != opTaskResponse {
			t.Errorf("answer: %x", r.header)
		}
		synctest.Wait()
		c.expectSense(c.at(0, tur(), 0, nil), 6, 0x2903)
		c.expectStatus(0, scsi.Good)
	})
}

// naa returns the name that a LUN reports.
func (c *client) naa(lun int) []byte {
	return c.at(lun, []byte{0x12, 1, 0x83, 1, 0, 0}, 256, nil).data[8:16]
}

// copyTo makes an EXTENDED COPY of a block of 4096 bytes from one LUN to another.
func (c *client) copyTo(from, to int) (cdb, list []byte) {
	list = make([]byte, 16+2*32+28)
	binary.BigEndian.PutUint16(list[2:], 2*32)
	binary.BigEndian.PutUint32(list[8:], 28)
	for i, lun := range []int{from, to} {
		d := list[16+32*i:]
		d[0], d[4], d[5], d[7] = 0xe4, 1, 3, 8
		copy(d[8:], c.naa(lun))
	}
	s := list[16+2*32:]
	s[0], s[3], s[7], s[11] = 2, 24, 1, 1
	cdb = make([]byte, 16)
	cdb[0] = 0x83
	binary.BigEndian.PutUint32(cdb[10:], uint32(len(list)))
	return cdb, list
}

func TestACopyOfTheOldSessionKeepsItsDestinationBusyToo(t *testing.T) {
	targets, err := NewMemoryTargets(TargetInfo{Name: public, LUNs: []LUN{{Number: 0, Volume: "disk"}, {Number: 300, Volume: "other"}}})
	if err != nil {
		t.Fatal(err)
	}
	within(t, Config{Targets: targets}, func(t *testing.T, p *portal) {
		g := p.holdDevice()
		old := p.several()
		cdb, list := old.copyTo(300, 0)
		h := old.command(cdb, len(list), flagWrite)
		binary.BigEndian.PutUint64(h[8:], lunID(300))
		old.send(h, list)
		<-g.came
		c, _ := p.again()
		for _, lun := range []int{0, 300} {
			c.expectSense(c.at(lun, tur(), 0, nil), 6, 0x2900)
			c.expectStatus(lun, scsi.Busy)
		}
		g.release()
		synctest.Wait()
		c.expectStatus(0, scsi.Good)
		c.expectStatus(300, scsi.Good)
	})
}

// remote is a connection from an address.
type remote struct {
	net.Conn
	from addr
}

func (r remote) RemoteAddr() net.Addr { return r.from }

func TestTwoHostsWithOneInitiatorNameAreLogged(t *testing.T) {
	var log bytes.Buffer
	cfg := Config{Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn})), Targets: registry(t)}
	within(t, cfg, func(t *testing.T, p *portal) {
		for i, from := range []addr{"192.0.2.1:1", "192.0.2.1:2", "192.0.2.2:1"} {
			mine, theirs := net.Pipe()
			c := &client{t: t, conn: mine}
			defer mine.Close()
			p.pipes.conns <- remote{theirs, from}
			c.login(publicKeys...)
			synctest.Wait()
			if warned := bytes.Contains(log.Bytes(), []byte("old_address=192.0.2.1 new_address=")); warned != (i == 2) {
				t.Errorf("after the login from %s: %q", from, &log)
			}
		}
	})
}
