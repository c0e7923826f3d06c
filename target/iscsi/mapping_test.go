package iscsi

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"pstorage/internal/claim"
	"pstorage/target/scsi"
)

// resume logs the initiator of the public target in like Linux after a lost connection: both
// sequence numbers continue.
func (p *portal) resume() *client {
	p.t.Helper()
	c := p.client()
	c.resume()
	return c
}

func (c *client) resume() {
	c.t.Helper()
	h := loginHeader(c, stageOperational, stageFull)
	h.put(28, 77)
	c.send(h, text(publicKeys...))
	if r := c.receive(); statusOf(r) != loginSuccess {
		c.t.Fatalf("login: status %04x", statusOf(r))
	}
}

// remap gives LUNs 0 and 300 of the public target other volumes.
func (p *portal) remap(targets *MemoryTargets, zero, other string) {
	p.t.Helper()
	if err := targets.Put(TargetInfo{Name: public, LUNs: []LUN{{Number: 0, Volume: zero}, {Number: 300, Volume: other}}}); err != nil {
		p.t.Fatal(err)
	}
	if err := p.Changed(p.t.Context(), public); err != nil {
		p.t.Fatal(err)
	}
	synctest.Wait()
}

func inquiry() []byte { return []byte{0x12, 0, 0, 0, 96, 0} }

// expectReplaced checks that LUN 0 has no disk for the initiator, and drops what the initiator
// writes.
func (c *client) expectReplaced(p *portal, volume string) {
	c.t.Helper()
	before := content0(p, volume)
	c.expectSense(c.at(0, write10(0, 1), 0, pattern(512, 9)), 5, 0x2500)
	c.expectSense(c.at(0, read10(0, 1), 512, nil), 5, 0x2500)
	if r := c.at(0, inquiry(), 96, nil); r.header[3] != scsi.Good || r.data[0]>>5 == 0 {
		c.t.Errorf("INQUIRY: status %02x, % x", r.header[3], r.data)
	}
	if got := reportLUNs(c); slices.Contains(got, 0) {
		c.t.Errorf("LUNs %x", got)
	}
	if !bytes.Equal(content0(p, volume), before) {
		c.t.Errorf("the initiator has written to volume %s", volume)
	}
}

// content0 returns the first block of a volume.
func content0(p *portal, volume string) []byte {
	c := p.session("InitiatorName=iqn.test:reader", "TargetName="+DefaultPrefix+volume)
	defer c.conn.Close()
	return c.good(read10(0, 1), 512, nil)
}

func TestALUNThatGetsAnotherVolumeIsGoneForWhoKnowsTheOldOne(t *testing.T) {
	targets, err := NewMemoryTargets(TargetInfo{Name: public, LUNs: []LUN{{Number: 0, Volume: "disk"}, {Number: 300, Volume: "other"}}})
	if err != nil {
		t.Fatal(err)
	}
	within(t, Config{Targets: targets}, func(t *testing.T, p *portal) {
		for _, v := range []string{"disk", "other"} {
			if err := targets.Put(TargetInfo{Name: DefaultPrefix + v, LUNs: []LUN{{Number: volumeLUN, Volume: v}}}); err != nil {
				t.Fatal(err)
			}
		}
		c := p.several()
		c.at(0, write10(0, 1), 0, pattern(512, 1))
		p.remap(targets, "other", "disk")
		c.expectSense(c.at(0, write10(0, 1), 0, pattern(512, 2)), 6, 0x3f0e)
		c.expectSense(c.at(0, write10(0, 1), 0, pattern(512, 2)), 6, 0x3f03)
		c.expectReplaced(p, "other")
		if problem := p.Sessions(public)[0].Problem; !strings.HasPrefix(problem, "LUN 0 is blocked") {
			t.Errorf("the session's problem is %q", problem)
		}
		for range 2 { // it logs in by itself
			c.conn.Close()
			synctest.Wait()
			c = p.resume()
			c.expectSense(c.at(0, tur(), 0, nil), 6, 0x3f0e)
			c.expectSense(c.at(0, tur(), 0, nil), 6, 0x3f03)
			c.expectReplaced(p, "other")
		}
		p.remap(targets, "disk", "other") // the volume that the initiator knows is back
		c.expectSense(c.at(0, tur(), 0, nil), 6, 0x2900)
		reportLUNs(c) // or the LUN may tell that there is a new one: itself
		if r := c.at(0, read10(0, 1), 512, nil); !bytes.Equal(r.data, pattern(512, 1)) {
			t.Errorf("status %02x, data % x", r.header[3], r.data[:min(8, len(r.data))])
		}
		p.remap(targets, "other", "disk")
		c.send(c.logout(), nil)
		c.receive()
		c.closed()
		p.several().expectStatus(0, scsi.Good)
	})
}

// A host that has crashed logs in without having logged out before, and identifies the disks that
// it finds.
func TestAHostThatWasRestartedGetsTheLUNsThatThereAre(t *testing.T) {
	targets := registry(t)
	within(t, Config{Targets: targets}, func(t *testing.T, p *portal) {
		p.several().conn.Close()
		synctest.Wait()
		p.remap(targets, "other", "disk")
		c, _ := p.again()
		if got := reportLUNs(c); len(got) != 2 {
			t.Errorf("LUNs %x", got)
		}
		if r := c.at(0, inquiry(), 96, nil); r.header[3] != scsi.Good || r.data[0] != 0 {
			t.Errorf("INQUIRY: status %02x, % x", r.header[3], r.data)
		}
		c.expectSense(c.at(0, tur(), 0, nil), 6, 0x2900)
		c.expectStatus(0, scsi.Good)
		c.expectSense(c.at(300, tur(), 0, nil), 6, 0x3f03) // which it does not ask for
		c.expectSense(c.at(300, tur(), 0, nil), 5, 0x2500)
	})
}

// While its host has lost the connection, a volume can be removed and made again with the same
// name, or be switched to a snapshot.
func TestAVolumeThatIsMadeAgainIsAnotherDisk(t *testing.T) {
	within(t, Config{Targets: registry(t)}, func(t *testing.T, p *portal) {
		alive := p.shelf.devs["disk"]
		c := p.several()
		p.shelf.replace("disk", lapsed{alive}, 1)
		c.conn.Close()
		synctest.Wait()
		c = p.resume()
		c.expectSense(c.at(0, tur(), 0, nil), 6, 0x3f0e)
		c.expectSense(c.at(0, tur(), 0, nil), 6, 0x3f03)
		c.expectSense(c.at(0, tur(), 0, nil), 5, 0x2500)
		p.shelf.replace("disk", alive, 0)
	})
}

// Another server has had the target, or this one was restarted: it remembers nothing.
func TestWhoResumesASessionKnowsNoDiskThatIsNew(t *testing.T) {
	for name, x := range map[string]struct {
		unused, resumes, asks bool
		want                  uint16
	}{
		"new disk":                 {true, true, false, 0x3f0e},
		"new disk, new host":       {true, false, false, 0x2900},
		"new disk, found by probe": {true, true, true, 0x2900},
		"disk that was used":       {false, true, false, 0x2900},
	} {
		t.Run(name, func(t *testing.T) {
			within(t, Config{Targets: registry(t)}, func(t *testing.T, p *portal) {
				p.shelf.unused = x.unused
				c := p.resume()
				if !x.resumes {
					c, _ = p.again()
				}
				if x.asks {
					c.at(0, inquiry(), 96, nil)
				}
				c.expectSense(c.at(0, tur(), 0, nil), 6, x.want)
			})
		})
	}
}

func TestAVolumeThatAnotherHostHoldsIsNotNew(t *testing.T) {
	within(t, Config{Targets: registry(t)}, func(t *testing.T, p *portal) {
		p.shelf.unused, p.shelf.forwarding = true, true
		c := p.resume()
		c.expectSense(c.at(0, tur(), 0, nil), 6, 0x2900)
	})
}

// The server to which the initiator logs in again remembers nothing, and other hosts have used the
// volume meanwhile.
func TestWhoMeansAnotherVolumeIsKeptWithIt(t *testing.T) {
	store := &claim.Memory{}
	cfg := func() Config {
		targets, err := NewMemoryTargets(TargetInfo{Name: public, LUNs: []LUN{{Number: 0, Volume: "disk"}, {Number: 300, Volume: "other"}}})
		if err != nil {
			t.Fatal(err)
		}
		return Config{Targets: targets, Claims: store}
	}
	first := cfg()
	within(t, first, func(t *testing.T, p *portal) {
		p.several()
		p.remap(first.Targets.(*MemoryTargets), "other", "disk")
	})
	for i, outcome := range []uint16{0x3f0e, 0x2900, 0x2900} {
		second := cfg()
		within(t, second, func(t *testing.T, p *portal) {
			p.remap(second.Targets.(*MemoryTargets), "other", "disk")
			c := p.resume()
			if i == 1 { // the host was restarted, and identifies what it finds
				c, _ = p.again()
				c.at(0, inquiry(), 96, nil)
			}
			c.expectSense(c.at(0, tur(), 0, nil), 6, outcome)
		})
	}
}

// A rollback keeps the designator by which a copy names its source and destination.
func TestACopyDoesNotReachABlockedLUN(t *testing.T) {
	targets, err := NewMemoryTargets(TargetInfo{Name: public, LUNs: []LUN{{Number: 0, Volume: "disk"}, {Number: 300, Volume: "other"}}})
	if err != nil {
		t.Fatal(err)
	}
	within(t, Config{Targets: targets}, func(t *testing.T, p *portal) {
		c := p.several()
		cdb, in := c.copyTo(300, 0)
		_, out := c.copyTo(0, 300)
		c.conn.Close()
		synctest.Wait()
		p.shelf.replace("disk", p.shelf.devs["disk"], 1)
		c = p.resume()
		c.expectSense(c.at(300, tur(), 0, nil), 6, 0x2900)
		for _, attention := range []uint16{0x3f0e, 0x3f03} { // before and after its first command
			c.expectSense(c.at(300, cdb, 0, in), 0xa, 0x0804)
			c.expectSense(c.at(300, cdb, 0, out), 0xa, 0x0804)
			c.expectSense(c.at(0, tur(), 0, nil), 6, attention)
		}
		c, _ = p.again() // the host was restarted
		c.at(0, inquiry(), 96, nil)
		c.expectSense(c.at(300, tur(), 0, nil), 6, 0x2900)
		if r := c.at(300, cdb, 0, in); r.header[3] != scsi.Good {
			t.Errorf("status %02x after the initiator has identified the disk", r.header[3])
		}
	})
}
