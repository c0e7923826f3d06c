package nvme

import (
	"bytes"
	"errors"
	"testing"

	"pstorage/internal/nqn"
	host "pstorage/itest/harness/nvme"
	"pstorage/target/internal/san"
)

const badField = host.Status(invalidField &^ doNotRetry)

func TestANamespaceHasItsVolumeIDAsUUID(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		list := host.Identify(identifyDescriptors, 1)
		must(t, l.connect(hostA).Admin.Do(list))
		if want := append([]byte{3, 16, 0, 0}, l.info.LUNs[0].ID[:]...); !bytes.Contains(list.In, want) {
			t.Errorf("descriptors: % x", list.In[:64])
		}
	})
}

func TestAnInaccessibleNamespaceReportsNoUtilization(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.change(func(info *san.Target) { info.Spanning = true })
		c, identity := l.connect(hostA), host.Identify(identifyNamespace, 1)
		for _, want := range []uint64{testSize / 512, 0} {
			l.change(func(info *san.Target) { info.Standby = want == 0 })
			must(t, c.Admin.Do(identity))
			if capacity, used := le.Uint64(identity.In[8:]), le.Uint64(identity.In[16:]); capacity != testSize/512 || used != want {
				t.Errorf("%d of %d blocks are used, want %d", used, capacity, want)
			}
		}
	})
}

func TestReplacingAnIgnoredKeyRegisters(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c := l.connect(hostA)
		register := func(action uint32, key uint64) error {
			return c.IO.Do(host.New(opRegister, 1, action).Sending(le.AppendUint64(make([]byte, 8), key)))
		}
		expect(t, register(actionReplace, 7), host.Conflict)
		expect(t, register(actionUnregister|bitIgnoreKey, 7), host.Conflict)
		expect(t, register(actionReplace|bitIgnoreKey, 0), badField)
		must(t, register(actionReplace|bitIgnoreKey, 7))
		must(t, c.IO.Do(host.Acquire(1, 7, 0)))
	})
}

func TestInvalidLogRequestsAreRefused(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c := l.connect(hostA)
		discovery, err := l.try(host.Options{Host: hostA, Subsystem: nqn.Discovery})
		must(t, err)
		read := func(c *host.Controller, page, namespace, offset uint32) error {
			return c.Admin.Do(host.New(opGetLogPage, namespace, page, 0, offset).Expecting(4))
		}
		must(t, read(c, logHealth, 0xffffffff, 508))
		must(t, read(discovery, logDiscovery, 0, 2*discoveryRecord))
		expect(t, read(discovery, logDiscovery, 0, 2*discoveryRecord+4), badField)
		expect(t, read(c, logHealth, 0, 516), badField)
		expect(t, read(c, logHealth, 1, 0), badField)
		l.change(func(info *san.Target) { info.Settings = map[int]san.LUNSettings{1: {Size: 2 * testSize}} })
		expect(t, read(c, logChangedNamespaces, 0, 8192), badField)
		if log := expectEvent(t, c, logChangedNamespaces); le.Uint32(log) != 1 {
			t.Errorf("changed: % x", log[:8])
		}
	})
}

func TestReservationFeaturesCanBeSetForAllNamespaces(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c, mask := l.connect(hostA), host.New(opGetFeatures, 1, featureNoticeMask)
		must(t, c.Admin.Do(host.New(opSetFeatures, 0xffffffff, featurePersistence, 1)))
		must(t, c.Admin.Do(host.New(opSetFeatures, 0xffffffff, featureNoticeMask, 6)))
		expect(t, c.Admin.Do(host.New(opSetFeatures, 2, featureNoticeMask, 2)), badField)
		expect(t, c.Admin.Do(host.New(opGetFeatures, 0xffffffff, featureNoticeMask)), badField)
		if must(t, c.Admin.Do(mask)); mask.Result != 6 {
			t.Errorf("the mask is %#x", mask.Result)
		}
	})
}

func TestUnsupportedFeaturesAreRefused(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c := l.connect(hostA)
		discovery, err := l.try(host.Options{Host: hostA, Subsystem: nqn.Discovery})
		must(t, err)
		for _, op := range []byte{opGetFeatures, opSetFeatures} {
			for id, want := range map[uint32]error{featureEvents: nil, featureKeepAlive: nil, featureQueues: badField, featureWriteCache: badField} {
				if err := discovery.Admin.Do(host.New(op, 0, id)); !errors.Is(err, want) {
					t.Errorf("opcode %#x for feature %#x: got %v, want %v", op, id, err, want)
				}
			}
		}
		must(t, c.Admin.Do(host.New(opSetFeatures, 0, featurePower, 0)))
		expect(t, c.Admin.Do(host.New(opSetFeatures, 0, featurePower, 1)), badField)
		must(t, c.Admin.Do(host.New(opGetFeatures, 0, featureHostID, 1).Expecting(16)))
		expect(t, c.Admin.Do(host.New(opGetFeatures, 0, featureHostID, 1).Expecting(8)), host.Status(0x00f))
	})
}

func TestConnectOfAnIOQueueChecksItsController(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		connect := func(queue, controller uint16, hostID byte) (*host.Queue, uint16, error) {
			conn, err := l.dial()
			must(t, err)
			t.Cleanup(func() { conn.Close() })
			q, err := host.NewQueue(conn, false)
			must(t, err)
			data := []byte{hostID, connectDataSize - 1: 0}
			le.PutUint16(data[connectController:], controller)
			copy(data[connectSubsystem:], testName)
			copy(data[connectHostNQN:], hostA)
			c := host.New(opFabrics, fabricsConnect, uint32(queue)<<16, maxDepth-1).Sending(data)
			err = q.Do(c)
			return q, uint16(c.Result), err
		}
		admin, id, err := connect(0, anyController, 1)
		must(t, err)
		if _, _, err := connect(1, id, 1); !errors.Is(err, host.InvalidParameter) {
			t.Errorf("with a disabled controller: %v", err)
		}
		must(t, admin.Do(host.New(opFabrics, fabricsPropertySet, 0, propertyConfiguration, configEnable)))
		for hostID, want := range []error{nil, nil, host.InvalidParameter} {
			if _, _, err := connect(uint16(2+hostID), id, byte(hostID)); !errors.Is(err, want) {
				t.Errorf("host ID %d: got %v, want %v", hostID, err, want)
			}
		}
	})
}

func TestTemperatureThresholdsAreSeparate(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c, thresholds := l.connect(hostA), map[uint32]uint32{0: 343, 1 << 20: 273}
		for kind, kelvins := range thresholds {
			must(t, c.Admin.Do(host.New(opSetFeatures, 0, featureTemperature, kind|kelvins)))
		}
		for kind, kelvins := range thresholds {
			get := host.New(opGetFeatures, 0, featureTemperature, kind)
			if must(t, c.Admin.Do(get)); uint16(get.Result) != uint16(kelvins) {
				t.Errorf("threshold %#x is %d K, want %d K", kind, uint16(get.Result), kelvins)
			}
		}
	})
}
