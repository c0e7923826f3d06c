package iscsi

import (
	"testing"
	"testing/synctest"

	"pstorage/internal/claim"
	"pstorage/target/scsi"
)

// loginAs logs in to the public target with an ISID, and with the sequence numbers of libiscsi.
func (c *client) loginAs(isid string) *client { return c.loginWith(isid, 1) }

func (c *client) loginWith(isid string, expStatSN uint32) *client {
	c.t.Helper()
	h := loginHeader(c, stageOperational, stageFull)
	copy(h[8:14], isid)
	h.put(28, expStatSN)
	c.send(h, text(publicKeys...))
	if r := c.receive(); statusOf(r) != loginSuccess {
		c.t.Fatalf("login: status %04x", statusOf(r))
	}
	return c
}

// Unit attentions that answer the first command to a LUN.
const (
	firstAdmitted = 0x2900
	firstBlocked  = 0x3f0e
)

func TestIOAfterAReconnectionReachesOnlyAnIdentifiedDisk(t *testing.T) {
	for name, isid := range map[string]func(connection byte) string{
		"libiscsi": func(n byte) string { return randomISID + string(rune(n)) },
		"Windows":  func(byte) string { return microsoftISID },
	} {
		t.Run(name, func(t *testing.T) {
			store := &claim.Memory{}
			for i, step := range []struct {
				volume string
				first  []byte
				want   uint16
			}{
				{"disk", inquiry(), firstAdmitted},
				{"disk", nil, firstAdmitted},
				{"disk", nil, firstAdmitted},
				{"other", []byte{0xa0, 9: 96}, 0}, // an idle connection identifies nothing
				{"other", nil, firstBlocked},
				{"other", nil, firstBlocked},
				{"other", inquiry(), firstAdmitted},
				{"other", nil, firstAdmitted},
			} {
				served(t, store, step.volume, func(_ *testing.T, p *portal) {
					c := p.client().loginAs(isid(byte(i)))
					if step.first != nil {
						c.at(0, step.first, 96, nil)
					}
					if step.want != 0 {
						c.expectSense(c.at(0, write10(0, 1), 0, pattern(512, 1)), 6, step.want)
					}
					synctest.Wait()
				})
			}
		})
	}
}

func TestAPathTestOfWindowsIdentifiesNoDisk(t *testing.T) {
	served(t, usedBy(t, microsoftISID), "other", func(_ *testing.T, p *portal) {
		c := p.client().loginAs(microsoftISID)
		c.expectSense(c.at(0, tur(), 0, nil), 6, firstBlocked)
		c.at(0, tur(), 0, nil)
		c.expectReplaced(p, "other")
	})
}

// The first process is killed while it is blocked, so it never logs out.
func TestABlockedPortDoesNotLockOutARestartedLibiscsi(t *testing.T) {
	onTwoHosts(t, func(t *testing.T, x *twoHosts) {
		connect := func(isid string) *client {
			c := x.hosts[0].clientAt(hostAddresses[0]).loginAs(randomISID + isid)
			c.attentions()
			return c
		}
		old := connect("1")
		for i, host := range x.hosts {
			host.present(spanningInfo(i, 0, "other"))
		}
		old.attentions()
		old.conn.Close()
		synctest.Wait()
		if r := connect("2").do(tur(), 0, nil); r.header[3] != scsi.Good {
			t.Errorf("status %02x, % x", r.header[3], r.data)
		}
	})
}

// Beginnings of the ISIDs of libiscsi and Windows.
const randomISID, microsoftISID = "\x80", "\x40\x00\x01\x37"

// usedBy returns the claims of a port that has written to the volume "disk", and lost its
// connection.
func usedBy(t *testing.T, isid string) *claim.Memory {
	store := &claim.Memory{}
	served(t, store, "disk", func(_ *testing.T, p *portal) { p.client().loginWith(isid, 0).writeLUN0() })
	return store
}

func (c *client) writeLUN0() {
	c.t.Helper()
	c.expectSense(c.at(0, tur(), 0, nil), 6, firstAdmitted)
	if r := c.at(0, write10(0, 1), 0, pattern(512, 1)); r.header[3] != scsi.Good {
		c.t.Errorf("write: status %02x", r.header[3])
	}
}

func (c *client) logOut() {
	c.t.Helper()
	c.send(c.logout(), nil)
	c.receive()
	c.closed()
}

func TestAProgramThatBeginsWithAReadIsBlockedByNoReader(t *testing.T) {
	store := &claim.Memory{}
	for i, volume := range []string{"disk", "other"} {
		served(t, store, volume, func(t *testing.T, p *portal) {
			c := p.client().loginAs(randomISID + string(rune(i)))
			c.expectSense(c.at(0, read10(0, 1), 512, nil), 6, firstAdmitted)
			if r := c.at(0, read10(0, 1), 512, nil); r.header[3] != scsi.Good {
				t.Errorf("%s: status %02x", volume, r.header[3])
			}
		})
	}
}

func TestABackupUnderTheNameOfAStaleQEMUDoesNotAdmitIt(t *testing.T) {
	served(t, usedBy(t, randomISID+"1"), "other", func(_ *testing.T, p *portal) {
		backup := p.client().loginAs(randomISID + "2")
		backup.at(0, inquiry(), 96, nil)
		backup.expectSense(backup.at(0, read10(0, 1), 512, nil), 6, firstAdmitted)
		backup.logOut()
		stale := p.client().loginAs(randomISID + "3")
		stale.expectSense(stale.at(0, write10(0, 1), 0, pattern(512, 1)), 6, firstBlocked)
		stale.logOut()
		p.client().loginAs(randomISID + "4").writeLUN0()
	})
}

func TestAPortThatUsedAnEarlierDiskMustIdentifyTheNewOne(t *testing.T) {
	const stale, stranger = "\x00stale", "\x00other"
	for name, c := range map[string]struct {
		isid  string
		first []byte
		want  uint16
	}{
		"continues":    {stale, nil, firstBlocked},
		"scans":        {stale, inquiry(), firstAdmitted},
		"another port": {stranger, nil, firstAdmitted},
	} {
		t.Run(name, func(t *testing.T) {
			store := usedBy(t, stale)
			for _, first := range [][]byte{c.first, nil} { // the decision outlasts the server
				served(t, store, "other", func(_ *testing.T, p *portal) {
					client := p.client().loginWith(c.isid, 0)
					if first != nil {
						client.at(0, first, 96, nil)
					}
					client.expectSense(client.at(0, tur(), 0, nil), 6, c.want)
					synctest.Wait()
				})
			}
		})
	}
}

func TestAResizeOfAStaleQEMUIdentifiesNoDisk(t *testing.T) {
	readCapacity := []byte{0x25, 9: 0}
	served(t, usedBy(t, randomISID+"1"), "other", func(_ *testing.T, p *portal) {
		c := p.client().loginAs(randomISID)
		c.expectSense(c.at(0, readCapacity, 8, nil), 6, firstAdmitted)
		c.at(0, readCapacity, 8, nil)
		c.expectSense(c.at(0, write10(0, 1), 0, pattern(512, 1)), 6, firstBlocked)
	})
}
