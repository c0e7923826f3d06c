package vhost

import (
	"bytes"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"pstorage/blockstore/block"
	"pstorage/target/vhost/vhosttest"
)

func counted(t testing.TB, m prometheus.Metric) float64 {
	var value dto.Metric
	must(t, m.Write(&value))
	return value.GetCounter().GetValue() + value.GetGauge().GetValue()
}

// exercise checks the behaviour that this server shares with qemu-storage-daemon.
func exercise(t *testing.T, path string, without uint64) {
	g := newGuest(t, vhosttest.Options{Queues: 2, Without: without})
	must(t, g.Connect(path))
	if size, err := g.Capacity(); err != nil || size != diskSize {
		t.Fatalf("capacity %d, %v", size, err)
	}
	var group sync.WaitGroup
	for i, q := range g.Queues {
		group.Go(func() { writeAndVerify(t, q, int64(i)*diskSize/2) })
	}
	group.Wait()
	q := g.Queues[1]
	do(t, q, flush, vhosttest.OK)
	do(t, q, vhosttest.Request{Type: vhosttest.WriteZeroes, Length: 4096}, vhosttest.OK)
	do(t, q, vhosttest.Request{Type: vhosttest.Discard, Offset: 4096, Length: 4096}, vhosttest.OK)
	if do(t, q, read(0, 8192), vhosttest.OK); !block.IsZero(q.Data(0)[:8192]) {
		t.Error("zeroed and discarded blocks have data")
	}
	do(t, q, read(diskSize-512, 1024), vhosttest.IOError)
	do(t, q, vhosttest.Request{Type: 99}, vhosttest.Unsupported)
	if bases, err := g.Stop(); err != nil || bases[0] != g.Queues[0].UsedIndex() || bases[1] != q.UsedIndex() {
		t.Errorf("stopped at %v, %v", bases, err)
	}
}

// writeAndVerify writes pieces of random sizes at depth 32, and reads them back.
func writeAndVerify(t *testing.T, q *vhosttest.Queue, base int64) {
	const pieces, stride = 500, 16 << 10
	content := func(n int) []byte {
		source := rand.NewChaCha8([32]byte{byte(n), byte(n >> 8), byte(base >> 20)})
		data := make([]byte, (source.Uint64()%32+1)*512)
		_, _ = source.Read(data)
		return data
	}
	for _, kind := range []uint32{vhosttest.Write, vhosttest.Read} {
		var want [32][]byte
		n := 0
		err := q.Run(len(want), func(slot int) (vhosttest.Request, bool) {
			want[slot] = content(n)
			if clear(q.Data(slot)[:stride]); kind == vhosttest.Write {
				copy(q.Data(slot), want[slot])
			}
			n++
			return vhosttest.Request{Type: kind, Offset: base + int64(n-1)*stride, Length: int64(len(want[slot]))}, n <= pieces
		}, func(slot int) {
			if !bytes.HasPrefix(q.Data(slot), want[slot]) {
				t.Errorf("wrong data in slot %d", slot)
			}
		})
		if err != nil {
			t.Error(err)
		}
	}
}

func TestRequestsOnSeveralQueues(t *testing.T) {
	exercise(t, serve(t, newDisk()).path, 0)
	exercise(t, serve(t, newDisk()).path, vhosttest.FeatureEventIndex)
}

func TestTheTestGuestWorksWithQEMUStorageDaemon(t *testing.T) {
	if _, err := exec.LookPath("qemu-storage-daemon"); err != nil {
		t.Skip("qemu-storage-daemon is not installed")
	}
	path := socketPath(t)
	must(t, os.WriteFile(path+".raw", nil, 0o600))
	must(t, os.Truncate(path+".raw", diskSize))
	daemon := exec.Command("qemu-storage-daemon", "--blockdev", "file,node-name=disk,discard=unmap,cache.no-flush=on,filename="+path+".raw",
		"--export", "vhost-user-blk,id=disk,node-name=disk,writable=on,num-queues=2,addr.type=unix,addr.path="+path)
	daemon.Stderr = t.Output()
	must(t, daemon.Start())
	t.Cleanup(func() { _, _ = daemon.Process.Kill(), daemon.Wait() })
	await(t, "the socket", func() bool {
		conn, err := net.Dial("unix", path)
		return err == nil && conn.Close() == nil
	})
	exercise(t, path, 0)
}

func TestIndexesWrapAround(t *testing.T) {
	r := serve(t, newDisk())
	_, q := r.connect(vhosttest.Options{})
	const requests = 70_000
	n := 0
	must(t, q.Run(128, func(int) (vhosttest.Request, bool) { n++; return read(0, 512), n <= requests }, nil))
	await(t, "the metrics", func() bool { return counted(t, r.socket.metrics.bytes[block.Read]) == requests*512 })
}

func TestTheSerialNumberComesFromTheVolumeID(t *testing.T) {
	_, q := serve(t, newDisk()).connect(vhosttest.Options{})
	do(t, q, vhosttest.Request{Type: vhosttest.Serial, Length: 64}, vhosttest.OK)
	if got := string(q.Data(0)[:21]); got != "ab0000000000000000cd\x00" {
		t.Errorf("serial number %q", got)
	}
}

func TestAReadOnlyVolumeRefusesChanges(t *testing.T) {
	d := newDisk()
	d.info.ReadOnly = true
	g, q := serve(t, d).connect(vhosttest.Options{})
	if g.Features&vhosttest.FeatureReadOnly == 0 {
		t.Error("the disk is offered as writable")
	}
	for _, kind := range []uint32{vhosttest.Write, vhosttest.Discard, vhosttest.WriteZeroes} {
		do(t, q, vhosttest.Request{Type: kind, Length: 4096}, vhosttest.IOError)
	}
	do(t, q, read(0, 4096), vhosttest.OK)
}

func TestAGuestWithoutFlushesGetsDurableWrites(t *testing.T) {
	for without, want := range map[uint64]block.Flags{0: 0, vhosttest.FeatureFlush: block.FUA} {
		r := serve(t, newDisk())
		_, q := r.connect(vhosttest.Options{Without: without})
		r.hold(block.Write)
		q.Add(0, write(0, 512))
		must(t, q.Kick())
		held := r.takeHeld(t, 1)
		if got := held[0].Flags & block.FUA; got != want {
			t.Errorf("without %#x: flags %v", without, got)
		}
		r.release(held)
	}
}

func TestAResizeIsAnnounced(t *testing.T) {
	t.Parallel()
	r := serve(t, newDisk())
	g, q := r.connect(vhosttest.Options{})
	_, err := g.Capacity()
	must(t, err)
	for i, reconnects := range []bool{false, true} {
		if reconnects {
			g.Disconnect()
		}
		want := int64(i+2) * diskSize
		if r.Grow(want); reconnects {
			must(t, g.Connect(r.path))
		}
		must(t, g.AwaitConfigChange())
		if size, err := g.Capacity(); err != nil || size != want {
			t.Fatalf("capacity %d, %v", size, err)
		}
		do(t, q, write(want-512, 512), vhosttest.OK)
	}
}

func TestRequestsContinueWhileRegionsChange(t *testing.T) {
	r := serve(t, newDisk())
	g, q := r.connect(vhosttest.Options{})
	want := bytes.Repeat([]byte("data"), 4096)
	copy(q.Data(0), want)
	do(t, q, write(0, 16384), vhosttest.OK)
	clear(q.Data(0))
	r.hold(block.Read)
	q.Add(0, read(0, 16384))
	must(t, q.Kick())
	held := r.takeHeld(t, 1)
	must(t, g.Split(q.Slot(0)+2*vhosttest.PageSize))
	r.release(held)
	if answers(t, q, 1); !bytes.HasPrefix(q.Data(0), want) {
		t.Error("wrong data in a buffer that spans two regions")
	}
}

func TestRequestsBeyondTheBudgetWaitInTheRing(t *testing.T) {
	const size, requests = 16 << 20, 8
	r := serve(t, newDisk())
	g, _ := r.connect(vhosttest.Options{Queues: 2, QueueSize: 4, SlotBytes: size})
	r.set(func() {
		r.fails = func(*block.Request) error {
			if used := r.socket.server.bytes.Load(); used > connectionBytes {
				t.Errorf("%d bytes are in use", used)
			}
			return block.ErrIO // spares the memory of the data
		}
	})
	r.hold(block.Read)
	for i := range requests {
		g.Queues[i/4].Add(i%4, read(0, size))
	}
	must(t, g.Queues[0].Kick())
	await(t, "the first requests", func() bool { return r.socket.server.bytes.Load() > 3*size })
	must(t, g.Queues[1].Kick())
	r.release(r.takeHeld(t, 3))
	answers(t, g.Queues[0], 4)
	answers(t, g.Queues[1], 4)
}

func TestARequestAllocatesNothing(t *testing.T) {
	_, q := serve(t, newDisk()).connect(vhosttest.Options{})
	const requests = 3200
	allocations := testing.AllocsPerRun(3, func() {
		n := 0
		must(t, q.Run(32, func(int) (vhosttest.Request, bool) { n++; return read(0, 4096), n <= requests }, nil))
	})
	if allocations > requests/10 && !raceDetector {
		t.Errorf("%v allocations for %d requests", allocations, requests)
	}
}

func BenchmarkReads(b *testing.B) {
	_, q := serve(b, newDisk()).connect(vhosttest.Options{})
	b.ReportAllocs()
	b.ResetTimer()
	n := 0
	must(b, q.Run(32, func(int) (vhosttest.Request, bool) { n++; return read(0, 4096), n <= b.N }, nil))
}

func TestAWriteToTheConfigurationIsRefusedWithoutADisconnection(t *testing.T) {
	g, q := serve(t, newDisk()).connect(vhosttest.Options{})
	if g.Send(setConfig, append(number(1<<32|32), 0, 0, 0, 0, 0)) == nil {
		t.Error("the cache mode was accepted")
	}
	must(t, g.Send(setOwner, nil))
	do(t, q, flush, vhosttest.OK)
}

func TestAGuestMayAcceptAnyLayout(t *testing.T) {
	r, g := serve(t, newDisk()), newGuest(t, vhosttest.Options{})
	must(t, g.Dial(r.path))
	g.Features |= featureAnyLayout
	must(t, g.Start())
	do(t, g.Queues[0], write(0, 512), vhosttest.OK)
}
