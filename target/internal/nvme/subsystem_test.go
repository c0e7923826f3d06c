package nvme

import (
	"bytes"
	"encoding/base64"
	"hash/crc32"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/internal/nqn"
	host "pstorage/itest/harness/nvme"
	"pstorage/target/internal/san"
)

func TestOnlyTheOwnerIsAccessible(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.change(func(info *san.Target) { info.Spanning, info.Standby = true, true })
		c := l.connect(hostA)
		expectNamespaces(t, c, 1)
		for _, want := range []struct {
			state byte
			opens int
			err   error
		}{{optimized, 1, nil}, {inaccessible, 0, host.Inaccessible}, {optimized, 1, nil}} {
			l.change(func(info *san.Target) { info.Standby = !info.Standby })
			expect(t, c.IO.Do(host.Write(1, 0, filled(1, 512))), want.err)
			if opens, _ := l.counts(); expectEvent(t, c, logANA)[32] != want.state || opens != want.opens {
				t.Errorf("wrong ANA state or %d opens, want %v", opens, want)
			}
		}
	})
}

func TestHostsLearnOfChangedNamespaces(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c, identity := l.connect(hostA), host.Identify(identifyNamespace, 1)
		l.change(func(info *san.Target) { info.Settings = map[int]san.LUNSettings{1: {Size: 2 * testSize}} })
		log := expectEvent(t, c, logChangedNamespaces)
		if must(t, c.Admin.Do(identity)); le.Uint32(log) != 1 || le.Uint64(identity.In) != 2*testSize/512 {
			t.Errorf("namespace %d has changed, and has %d blocks", le.Uint32(log), le.Uint64(identity.In))
		}
		must(t, c.IO.Do(host.Write(1, testSize/512, filled(1, 512))))
		l.change(func(info *san.Target) {
			info.LUNs[0].Number, info.Settings = 7, map[int]san.LUNSettings{7: {Size: testSize}}
		})
		if log = expectEvent(t, c, logChangedNamespaces); le.Uint32(log) != 1 || le.Uint32(log[4:]) != 7 {
			t.Errorf("changed: % x", log[:12])
		}
		expectNamespaces(t, c, 7)
	})
}

func TestAReconnectingHostNeverWritesToOtherData(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.connect(hostA).Close()
		must(t, l.connect(hostB).Shutdown())
		l.change(func(info *san.Target) { info.LUNs[0].Contents++ })
		l.start()
		must(t, l.connect(hostB).IO.Do(host.Write(1, 0, filled(1, 512))))
		c := l.connect(hostA)
		time.Sleep(time.Minute)
		expect(t, c.IO.Do(host.Write(1, 0, filled(2, 512))), host.InvalidNamespace)
		if list := l.server.Sessions(testName); len(list) != 2 || list[0].Problem+list[1].Problem == "" {
			t.Errorf("no session reports the hidden namespace: %v", list)
		}
		expectEvent(t, c, logChangedNamespaces)
		expectNamespaces(t, c)
		expectEvent(t, c, logChangedNamespaces)
		expectNamespaces(t, c, 1)
		expect(t, c.IO.Do(host.Write(1, 0, filled(2, 512))), host.PathError)
		must(t, c.Admin.Do(host.Identify(identifyNamespace, 1)))
		expectData(t, c.IO, 0, filled(1, 512))
	})
}

func TestARemovedHostIsEnforcedOnceItsWritesHaveEnded(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c := l.connect(hostA)
		l.hold()
		must(t, c.IO.Send(host.Write(1, 0, filled(1, 512))))
		synctest.Wait()
		l.change(func(info *san.Target) { info.Initiators = []string{hostB} })
		early := l.server.Enforced(&l.info)
		l.release()
		if synctest.Wait(); early || !l.server.Enforced(&l.info) {
			t.Errorf("enforced: %v during the write, %v after it", early, l.server.Enforced(&l.info))
		}
		_, err := l.try(host.Options{Host: hostA})
		expect(t, err, host.InvalidHost)
		_, err = l.try(host.Options{Host: hostB, Subsystem: testName + "2"})
		expect(t, err, host.InvalidParameter)
	})
}

func TestDiscoveryListsAllPortalsToAllowedHosts(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.change(func(info *san.Target) {
			info.Initiators, info.Portals = []string{hostA}, append(info.Portals, san.Portal{Address: "[2001:db8::2]:4421", Group: 2, Remote: true})
		})
		for name, want := range map[string]uint64{hostA: 2, hostB: 0} {
			c, err := l.try(host.Options{Host: name, Subsystem: nqn.Discovery})
			must(t, err)
			log := host.Log(logDiscovery, 4096)
			must(t, c.Admin.Do(log))
			if n := le.Uint64(log.In[8:]); n != want || n > 0 && !bytes.HasPrefix(log.In[2*discoveryRecord+512:], []byte("2001:db8::2 ")) {
				t.Errorf("%s gets %d entries", name, n)
			}
		}
	})
}

func testAccount(user string) (san.Account, string) {
	key := filled(user[0], 32)
	text := "DHHC-1:01:" + base64.StdEncoding.EncodeToString(le.AppendUint32(key, crc32.ChecksumIEEE(key))) + ":"
	return san.Account{User: user, Secret: san.NewSecret([]byte(text))}, text
}

func TestAuthenticationInBothDirections(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		account, secret := testAccount("host")
		mutual, mutualSecret := testAccount("mutual")
		l.change(func(info *san.Target) { info.Accounts, info.Mutual = []san.Account{account}, &mutual })
		for secrets, want := range map[[2]string]error{
			{secret, ""}: nil, {secret, mutualSecret}: nil, {"", ""}: host.MustAuthenticate,
			{mutualSecret, ""}: host.ErrAuthentication, {secret, secret}: host.ErrAuthentication,
		} {
			c, err := l.try(host.Options{Host: hostA, Secret: secrets[0], ControllerSecret: secrets[1]})
			if expect(t, err, want); err == nil {
				must(t, c.IO.Do(host.Write(1, 0, filled(1, 512))))
			}
		}
	})
}

func TestHostGroupsLimitANamespace(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		account, secret := testAccount("backup")
		l.change(func(info *san.Target) {
			info.HostGroups = []san.HostGroup{{Name: "g", Initiators: []string{hostA}, Account: &account}}
			info.Settings = map[int]san.LUNSettings{1: {Size: testSize, Masked: true, Groups: []san.Access{{Group: "g", ReadOnly: true}}}}
		})
		expect(t, l.connect(hostB).IO.Do(host.Read(1, 0, 512)), host.InvalidNamespace)
		member, err := l.try(host.Options{Host: hostA, Secret: secret})
		must(t, err)
		expectData(t, member.IO, 0, filled(0, 512))
		expect(t, member.IO.Do(host.Write(1, 0, filled(1, 512))), host.WriteProtected)
		expect(t, member.IO.Do(host.Register(1, 1)), host.WriteProtected)
	})
}

func TestSilentConnectionsAreClosed(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.config.Logins = 2
		l.start()
		var silent []*host.Queue
		for range 3 {
			conn, _ := l.dial()
			q, err := host.NewQueue(conn, false)
			must(t, err)
			silent = append(silent, q)
		}
		start, c := time.Now(), l.connect(hostA)
		if silent[0].Receive() == nil || time.Since(start) > 0 || silent[2].Receive() == nil || time.Since(start) != loginTimeout {
			t.Errorf("closed after %v", time.Since(start))
		}
		expectData(t, c.IO, 0, filled(0, 512))
	})
}

func TestPersistentDiscoveryHasItsOwnLimit(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.config.Logins, l.config.Discoveries = 2, 4
		l.start()
		var all []*host.Controller
		for range 5 {
			c, err := l.try(host.Options{Host: hostA, Subsystem: nqn.Discovery})
			must(t, err)
			all = append(all, c)
		}
		expectData(t, l.connect(hostA).IO, 0, filled(0, 512))
		for i, c := range all {
			if err := c.Admin.Do(host.KeepAlive()); (err != nil) != (i == 0) {
				t.Errorf("discovery controller %d: %v; only the oldest should have ended", i, err)
			}
		}
	})
}
