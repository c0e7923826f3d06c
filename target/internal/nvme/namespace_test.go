package nvme

import (
	"bytes"
	"context"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sync/errgroup"

	"pstorage/blockstore/block"
	host "pstorage/itest/harness/nvme"
	"pstorage/target/internal/san"
)

// closedVolumes cannot be opened before a time.
type closedVolumes struct {
	volumes
	until time.Time
	hangs bool // rather than fails
}

func (v closedVolumes) Open(ctx context.Context, name string) (block.Device, block.VolumeInfo, error) {
	if v.hangs {
		time.Sleep(time.Until(v.until))
	} else if time.Now().Before(v.until) {
		return nil, block.VolumeInfo{}, block.ErrUnavailable
	}
	return v.volumes.Open(ctx, name)
}

func expectProblem(t *testing.T, l *lab, want string) {
	t.Helper()
	if got := l.server.Sessions(testName)[0].Failure; !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("the session reports %q, want %q", got, want)
	}
}

func TestASlowVolumeDoesNotUseUpTheKeepAliveTimeout(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.config.Catalog = closedVolumes{volumes{l}, time.Now().Add(4 * time.Second), true}
		l.start()
		defer time.Sleep(time.Minute)
		_, err := l.try(host.Options{Host: hostA, KeepAlive: 2 * time.Second})
		must(t, err)
	})
}

func TestASessionReportsAVolumeThatCannotBeOpened(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.config.Catalog = closedVolumes{volumes{l}, time.Now().Add(time.Minute), false}
		l.start()
		c := l.connect(hostA)
		expect(t, c.IO.Do(host.Read(1, 0, 512)), host.PathError)
		expectProblem(t, l, "namespace 1: cannot open the volume")
		time.Sleep(2 * time.Minute)
		expectData(t, c.IO, 0, filled(0, 512))
		expectProblem(t, l, "")
	})
}

func TestAHostFromAnotherClusterNeverWritesToOlderData(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.change(func(info *san.Target) { info.LUNs[0].TakenOver = true })
		c := l.connect(hostA)
		expect(t, c.IO.Do(host.Write(1, 0, filled(1, 512))), host.InvalidNamespace)
		expectNamespaces(t, c)
		time.Sleep(2 * forgetTime)
		must(t, c.Admin.Do(host.Identify(identifyNamespace, 1)))
		expectData(t, c.IO, 0, filled(0, 512))
		c.Close()
		expectData(t, l.connect(hostA).IO, 0, filled(0, 512)) // it has a claim now
	})
}

func TestADiskThatWasResizedIsReported(t *testing.T) {
	for size, atEnd := range map[int64]error{testSize: nil, 4 * testSize: host.OutOfRange} {
		inLab(t, func(t *testing.T, l *lab) {
			l.change(func(info *san.Target) { info.Settings = map[int]san.LUNSettings{1: {Size: size, IsDisk: true}} })
			expect(t, l.connect(hostA).IO.Do(host.Read(1, uint64(size/512-1), 512)), atEnd)
			expectProblem(t, l, "its disk has 134217728")
		})
	}
}

func TestACommandWaitsUntilItsVolumeHasGrown(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.change(func(info *san.Target) { info.Settings = map[int]san.LUNSettings{1: {Size: 4 * testSize}} })
		time.AfterFunc(time.Second, func() { l.data.Grow(4 * testSize) })
		expectData(t, l.connect(hostA).IO, 3*testSize/512, filled(0, 512))
		expectProblem(t, l, "")
	})
}

func TestACopyInAnotherClusterHasAnotherEUI(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		original, copied := host.Identify(identifyNamespace, 1), host.Identify(identifyNamespace, 1)
		must(t, l.connect(hostA).Admin.Do(original))
		l.config.Cluster = func(context.Context) (uuid.UUID, error) { return uuid.UUID{1}, nil }
		l.start()
		must(t, l.connect(hostA).Admin.Do(copied))
		if a, b := original.In[104:128], copied.In[104:128]; !bytes.Equal(a[:16], b[:16]) || bytes.Equal(a[16:], b[16:]) {
			t.Errorf("the NGUIDs and EUIs are %x and %x", a, b)
		}
	})
}

func TestAReintroducedNamespaceIsAnnouncedUntilItIsUsed(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c := l.connect(hostA)
		l.change(func(info *san.Target) { info.LUNs[0].Contents++ })
		expectNamespaces(t, c)
		time.Sleep(2 * forgetTime)
		must(t, c.Admin.Do(host.Identify(identifyNamespace, 1)))
		for range 3 {
			expectEvent(t, c, logChangedNamespaces)
		}
		expectData(t, c.IO, 0, filled(0, 512))
		must(t, c.Admin.SetDeadline(time.Now().Add(time.Hour)))
		expect(t, c.Admin.Do(host.Event()), os.ErrDeadlineExceeded)
	})
}

func TestAPathThatWasRefusedLearnsThatAnotherHasTheNamespace(t *testing.T) {
	for _, isStandby := range []bool{false, true} {
		inLab(t, func(t *testing.T, l *lab) {
			refused := l.connect(hostA)
			l.change(func(info *san.Target) { info.LUNs[0].Contents, info.Standby = 2, isStandby })
			expectNamespaces(t, refused)
			time.Sleep(2 * forgetTime)
			must(t, refused.Admin.Do(host.Identify(identifyNamespace, 1)))
			synctest.Wait()
			must(t, refused.Admin.Do(host.Log(logChangedNamespaces, 4096)))
			l.change(func(info *san.Target) { info.Standby = false })
			must(t, refused.Admin.Do(host.Log(logANA, 4096)))
			limit := maxReminder
			if isStandby { // the host's I/O waits for this path
				limit = time.Millisecond
			}
			expectData(t, l.connect(hostA).IO, 0, filled(0, 512))
			must(t, refused.Admin.SetDeadline(time.Now().Add(limit)))
			expectEvent(t, refused, logChangedNamespaces)
		})
	}
}

func TestHostsThatWaitForAVolumeDoNotDisplaceEachOther(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.config.Catalog, l.config.Logins = closedVolumes{volumes{l}, time.Now().Add(time.Second), true}, 2
		l.start()
		var dials atomic.Int64
		dial := l.dial
		l.dial = func() (net.Conn, error) { // one at a time, or the I/O queues would exceed the limit
			time.Sleep(time.Duration(dials.Add(1)) * time.Millisecond)
			return dial()
		}
		var hosts errgroup.Group
		for range 5 {
			hosts.Go(func() error {
				_, err := l.try(host.Options{Host: hostA})
				return err
			})
		}
		must(t, hosts.Wait())
	})
}
