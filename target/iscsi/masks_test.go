package iscsi

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"pstorage/blockstore/block"
	"pstorage/target/scsi"
)

// maskedInfo has LUN 0 for all, and LUN 1 for a writer, a reader, and a host with its own account.
func maskedInfo() TargetInfo {
	return TargetInfo{Name: public, LUNs: []LUN{{Number: 0, Volume: "other"}, {Number: 1, Volume: "disk"}},
		Settings: map[int]LUNSettings{1: {Masked: true, Groups: []Access{{Group: "rw"}, {Group: "ro", ReadOnly: true}, {Group: "chap"}}}},
		HostGroups: []HostGroup{{Name: "rw", Initiators: []string{"iqn.test:writer"}}, {Name: "ro", Initiators: []string{"iqn.test:reader", "iqn.test:writer"}},
			{Name: "chap", Initiators: []string{"iqn.test:host"}, Account: &in}}}
}

func withMasks(t *testing.T, f func(t *testing.T, p *portal)) {
	within(t, Config{Targets: registry(t)}, func(t *testing.T, p *portal) {
		p.present(maskedInfo())
		f(t, p)
	})
}

func (p *portal) member(name string) *client {
	c := p.client()
	c.login("InitiatorName=iqn.test:"+name, "TargetName="+public)
	c.at(0, tur(), 0, nil)
	c.attentions()
	return c
}

func (p *portal) memberWithAccount() *client {
	c := p.client()
	id, challenge, _ := c.challenged("5", "InitiatorName=iqn.test:host", "TargetName="+public)
	c.exchange(stageOperational, "CHAP_N=host", "CHAP_R="+proof(5, id, in.Secret, challenge))
	c.login()
	c.attentions()
	return c
}

func TestOnlyWritersCanChangeOrDisturbAMaskedLUN(t *testing.T) {
	withMasks(t, func(t *testing.T, p *portal) {
		writer, reader, outsider := p.member("writer"), p.member("reader"), p.member("outsider")
		if luns := reportLUNs(outsider); len(luns) != 1 {
			t.Errorf("an outsider sees the LUNs %x", luns)
		}
		outsider.expectSense(outsider.do(read10(0, 1), 512, nil), 5, 0x2500)
		reader.good(read10(0, 1), 512, nil)
		for _, cdb := range [][]byte{write10(0, 1), {0x16}, {0x5f, 6, 8: 24}, {0x15, 0x10, 0, 0, 16}} {
			reader.expectSense(reader.do(cdb, 0, make([]byte, 512)), 7, 0x2700)
		}
		cdb, list := writer.copyTo(0, 1)
		for _, c := range []*client{reader, outsider} {
			if c.at(0, tur(), 0, nil); c.at(0, cdb, 0, list).header[3] == scsi.Good {
				t.Error("a copy has reached the LUN")
			}
			for _, function := range []byte{resetLU, clearTaskSet, resetTargetWarm, resetTargetCold} {
				c.send(c.manage(function, 0), nil)
				c.receive()
			}
		}
		writer.good(write10(0, 1), 0, pattern(512, 1))
	})
}

func TestAMembersNameIsWorthNothingWithoutItsAccount(t *testing.T) {
	withMasks(t, func(t *testing.T, p *portal) {
		member := p.memberWithAccount()
		impostor := p.client()
		impostor.send(loginHeader(impostor, stageOperational, stageFull), text(publicKeys...))
		if got := statusOf(impostor.receive()); got != loginForbidden {
			t.Errorf("replacing the member's session: status %04x", got)
		}
		impostor = p.client()
		h := loginHeader(impostor, stageOperational, stageFull)
		h[13]++
		impostor.send(h, text(publicKeys...))
		impostor.receive()
		impostor.at(0, tur(), 0, nil)
		if cdb, list := member.copyTo(1, 0); len(reportLUNs(impostor)) != 1 || impostor.at(0, cdb, 0, list).header[3] == scsi.Good {
			t.Error("the LUN is within reach without the account")
		}
		if !slices.ContainsFunc(p.Sessions(public), func(s SessionInfo) bool { return strings.Contains(s.Problem, "host group chap") }) {
			t.Errorf("sessions %+v", p.Sessions(public))
		}
		member.good(write10(0, 1), 0, pattern(512, 1))
	})
}

func TestAGroupsAccountReplacesTheTargetsOnlyForMembers(t *testing.T) {
	withMasks(t, func(t *testing.T, p *portal) {
		info := maskedInfo()
		info.Accounts = []Account{out}
		p.present(info)
		member := p.memberWithAccount()
		info.HostGroups = info.HostGroups[:2]
		p.present(info)
		if _, err := member.tryReceive(); err == nil {
			t.Error("the session continues")
		}
	})
}

func TestASessionHasNoRightsThroughALaterAccountOfTheSameName(t *testing.T) {
	withMasks(t, func(t *testing.T, p *portal) {
		member := p.memberWithAccount()
		for id, luns := range []int{2, 1} { // a new password, and then a new account
			info := maskedInfo()
			info.HostGroups[2].Account = &Account{User: in.User, Secret: out.Secret, ID: uint64(id)}
			if p.present(info); len(reportLUNs(member)) != luns {
				t.Errorf("account %d: LUNs %x", id, reportLUNs(member))
			}
		}
	})
}

func TestALostRightIsEnforcedAfterTheLastWriteOfACopy(t *testing.T) {
	withMasks(t, func(t *testing.T, p *portal) {
		device := p.holdDevice()
		writer := p.member("writer")
		cdb, list := writer.copyTo(0, 1)
		h := writer.command(cdb, len(list), flagWrite)
		h[9] = 0
		writer.send(h, list)
		<-device.came
		info := maskedInfo()
		info.HostGroups[0].Initiators = nil
		if p.present(info); p.Enforced(&info) {
			t.Error("enforced with a write at the device")
		}
		go device.release()
		writer.answer()
		if synctest.Wait(); !p.Enforced(&info) {
			t.Error("not enforced after the write has ended")
		}
	})
}

func TestAnOutdatedMaskDoesNotApplyToTheNextVolumeOfAName(t *testing.T) {
	withMasks(t, func(t *testing.T, p *portal) {
		info := maskedInfo()
		info.LUNs[1].Contents = 1
		p.shelf.replace("disk", block.NewMemory(testSize), 2)
		p.present(info)
		p.member("writer").expectStatus(1, scsi.Busy)
	})
}
