package vhost

import (
	"bytes"
	"math"
	"net"
	"os"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/target/vhost/vhosttest"
)

type descriptors = []vhosttest.Descriptor

func TestAMalformedRequestFailsAlone(t *testing.T) {
	g, q := serve(t, newDisk()).connect(vhosttest.Options{})
	end := uint64(len(g.Memory))
	for name, c := range map[string]struct {
		request vhosttest.Request
		change  func(descriptors)
		want    byte
	}{
		"short header":         {read(0, 512), func(d descriptors) { d[0].Length = 8 }, vhosttest.IOError},
		"header outside":       {read(0, 512), func(d descriptors) { d[0].Address = end }, vhosttest.IOError},
		"data beyond the end":  {read(0, 1024), func(d descriptors) { d[1].Address = end - 512 }, vhosttest.IOError},
		"address wraps":        {write(0, 1024), func(d descriptors) { d[1].Address = math.MaxUint64 - 511 }, vhosttest.IOError},
		"huge length":          {write(0, 512), func(d descriptors) { d[1].Length = math.MaxUint32 }, vhosttest.IOError},
		"part of a sector":     {read(0, 100), func(descriptors) {}, vhosttest.IOError},
		"read into readable":   {read(0, 512), func(d descriptors) { d[1].Flags = vhosttest.Next }, vhosttest.IOError},
		"write from writable":  {write(0, 512), func(d descriptors) { d[1].Flags |= vhosttest.Writable }, vhosttest.IOError},
		"sector overflows":     {write(-512, 512), func(descriptors) {}, vhosttest.IOError},
		"range too long":       {vhosttest.Request{Type: vhosttest.Discard, Length: 2 << 30}, func(descriptors) {}, vhosttest.IOError},
		"two ranges":           {vhosttest.Request{Type: vhosttest.Discard}, func(d descriptors) { d[1].Length = 32 }, vhosttest.Unsupported},
		"discard with a flag":  {vhosttest.Request{Type: vhosttest.Discard, Flags: 1}, func(descriptors) {}, vhosttest.Unsupported},
		"zeros with bad flags": {vhosttest.Request{Type: vhosttest.WriteZeroes, Flags: 2}, func(descriptors) {}, vhosttest.Unsupported},
	} {
		chain := q.Prepare(nil, 0, c.request)
		c.change(chain)
		q.AddChain(0, chain)
		if answers(t, q, 1); q.Status(0) != c.want {
			t.Errorf("%s: status %d, want %d", name, q.Status(0), c.want)
		}
		do(t, q, read(0, 512), vhosttest.OK)
	}
}

func TestAMalformedRingStopsOnlyItsQueue(t *testing.T) {
	changed := func(change func(descriptors)) func(*vhosttest.Queue) {
		return func(q *vhosttest.Queue) {
			chain := q.Prepare(nil, 0, read(0, 512))
			change(chain)
			q.AddChain(0, chain)
		}
	}
	for name, add := range map[string]func(*vhosttest.Queue){
		"loop":              changed(func(d descriptors) { d[1].Next = 1 }),
		"next out of range": changed(func(d descriptors) { d[1].Next = 3 }),
		"nested table":      changed(func(d descriptors) { d[0].Flags = vhosttest.Indirect }),
		"wrong order":       changed(func(d descriptors) { d[2].Flags = 0 }),
		"no status":         changed(func(d descriptors) { d[0].Flags = 0 }),
		"status outside":    changed(func(d descriptors) { d[2].Address = 1 << 50 }),
		"head out of range": func(q *vhosttest.Queue) { q.AddHead(128) },
		"head in flight":    func(q *vhosttest.Queue) { q.Add(0, flush); q.AddHead(0) },
		"table outside": func(q *vhosttest.Queue) {
			q.PutDescriptors(q.Table, vhosttest.Descriptor{Address: 1 << 50, Length: 48, Flags: vhosttest.Indirect})
			q.AddHead(0)
		},
		"index too far": func(q *vhosttest.Queue) {
			for range 129 {
				q.AddHead(0)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := serve(t, newDisk())
			g, q := r.connect(vhosttest.Options{Queues: 2})
			add(q)
			must(t, q.Kick())
			await(t, "the error", func() bool { return counted(t, r.socket.metrics.brokenQueues) == 1 })
			do(t, g.Queues[1], read(0, 512), vhosttest.OK)
			_, err := g.Stop()
			must(t, err)
		})
	}
}

func TestTheDeviceNeverSeesGuestMemory(t *testing.T) {
	r := serve(t, newDisk())
	_, q := r.connect(vhosttest.Options{})
	r.hold(block.Write)
	copy(q.Data(0), "before")
	q.Add(0, write(0, 512))
	must(t, q.Kick())
	held := r.takeHeld(t, 1)
	copy(q.Data(0), "after!")
	r.release(held)
	answers(t, q, 1)
	if do(t, q, read(0, 512), vhosttest.OK); !bytes.HasPrefix(q.Data(0), []byte("before")) {
		t.Errorf("the disk has %q", q.Data(0)[:6])
	}
	r.set(func() {
		r.fails = func(r *block.Request) error { copy(r.Data, "damage"); return block.ErrCorrupt }
	})
	if do(t, q, read(0, 512), vhosttest.IOError); !bytes.HasPrefix(q.Data(0), []byte("before")) {
		t.Errorf("a failed read has left %q", q.Data(0)[:6])
	}
}

func TestTruncatedMemoryEndsOnlyItsConnection(t *testing.T) {
	r := serve(t, newDisk())
	_, other := r.connect(vhosttest.Options{})
	copy(other.Data(0), "intact")
	do(t, other, write(0, 8192), vhosttest.OK)

	g, q := r.connect(vhosttest.Options{})
	must(t, g.Truncate(q.Slot(0)+2*vhosttest.PageSize)) // in the middle of the data
	q.Add(0, write(0, 8192))
	must(t, q.Kick())
	must(t, g.AwaitClose())

	g, q = r.connect(vhosttest.Options{})
	r.hold(block.Read)
	q.Add(0, read(0, 8192))
	must(t, q.Kick())
	held := r.takeHeld(t, 1)
	must(t, g.Truncate(0))
	r.release(held) // faults on this goroutine
	must(t, g.AwaitClose())
	if g.Connect(r.path) == nil {
		t.Error("a region beyond the end of its file was accepted")
	}

	if do(t, other, read(0, 8192), vhosttest.OK); !bytes.HasPrefix(other.Data(0), []byte("intact")) {
		t.Error("a part of the faulting write has reached the disk")
	}
}

func TestAMalformedMessageEndsItsConnection(t *testing.T) {
	r := serve(t, newDisk())
	file, err := os.Open(os.DevNull)
	must(t, err)
	defer file.Close()
	null := []int{int(file.Fd())}
	for name, c := range map[string]struct {
		kind    uint32
		payload []byte
		files   []int
	}{
		"unknown":            {kind: 999},
		"short":              {kind: setVringAddr, payload: number(0)},
		"long":               {kind: setOwner, payload: make([]byte, maxPayload+1)},
		"unknown feature":    {kind: setFeatures, payload: number(1 << 34)},
		"queue too high":     {kind: setVringNum, payload: number(maxQueues)},
		"running ring":       {kind: setVringNum, payload: number(64 << 32)},
		"kick without file":  {kind: setVringKick, payload: number(256)},
		"kick is no eventfd": {kind: setVringKick, payload: number(0), files: null},
		"missing files":      {kind: setMemTable, payload: append(number(1), make([]byte, regionSize)...)},
		"log is no file":     {kind: setLogBase, payload: append(number(8), number(0)...), files: null},
		"config too far":     {kind: getConfig, payload: append(number(8<<32|math.MaxUint32), 0, 0, 0, 0)},
		"no queues":          {kind: getInflightFD, payload: make([]byte, 24)},
	} {
		g, _ := r.connect(vhosttest.Options{})
		if g.Send(c.kind, c.payload, c.files...) == nil {
			t.Errorf("%s: accepted", name)
		}
		must(t, g.AwaitClose())
	}
}

func TestConnectionsOfASocketAreLimited(t *testing.T) {
	r := serve(t, newDisk())
	for range maxSocketConnections {
		conn, err := net.Dial("unix", r.path)
		must(t, err)
		defer conn.Close()
	}
	if newGuest(t, vhosttest.Options{}).Dial(r.path) == nil || counted(t, r.socket.server.metrics.refused) != 1 {
		t.Error("a connection beyond the limit was not refused")
	}
}
