package nbd

import (
	"bytes"
	"context"
	"encoding/binary"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/itest/harness/effort"
)

func startWaitingForSpace(t *testing.T) (*Server, *heldDevice, string) {
	d := newHeldDevice(block.NewMemory(1 << 20))
	server, path := startWith(t, Config{Catalog: newShelf().add("demo", d, false), WaitForSpace: true})
	return server, d, path
}

// writeWithoutSpace sends a write that finds no space, and returns its flags. Later ones succeed.
func writeWithoutSpace(p *peer, d *heldDevice, data []byte) block.Flags {
	p.request(header{cmd: cmdWrite, cookie: 9, length: uint64(len(data))}, data)
	d.await(1)
	held := d.take(false)
	flags := held[0].Flags
	d.release(nil)
	d.finish(held, block.ErrNoSpace)
	return flags
}

func TestAMappedDeviceGetsNoReplyToAWriteWithoutSpace(t *testing.T) {
	server, d, path := startWaitingForSpace(t)
	nc, _, err := Dial(t.Context(), "unix:"+path, "demo", Session{Identity: Identity{1}})
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	p := &peer{t, nc}
	if flags := writeWithoutSpace(p, d, make([]byte, 1<<20)); flags != block.RetriesNoSpace {
		t.Errorf("the write has the flags %b", flags)
	}
	p.alive()
	checkNothingHeld(t, server)
	next, _, err := Dial(t.Context(), "unix:"+path, "demo", Session{Identity: Identity{2}, Replaces: []Identity{{1}}})
	if err != nil {
		t.Fatal("the connection cannot be replaced: ", err)
	}
	defer next.Close()
	p.wantEnd()
}

func TestTheServerRepeatsTheWriteOfAnotherKernelClient(t *testing.T) {
	effort.Slow(t)
	for name, length := range map[string]int{"aligned": 512, "unaligned": 700} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, d, path := startWaitingForSpace(t)
			p, data := connect(t, path, "demo", false), bytes.Repeat([]byte{7}, length)
			writeWithoutSpace(p, d, data)
			p.wantSimple(nbdOK, 9)
			p.request(header{cmd: cmdRead, cookie: 1, length: uint64(length)}, nil)
			if p.wantSimple(nbdOK, 1); !bytes.Equal(p.read(length), data) {
				t.Error("the data was not written")
			}
		})
	}
}

func TestAWaitingWriteGetsNoErrorWhenTheServerStops(t *testing.T) {
	server, d, path := startWaitingForSpace(t)
	p := connect(t, path, "demo", false)
	p.request(header{cmd: cmdWrite, cookie: 9, length: 512}, make([]byte, 512))
	d.await(1)
	d.finish(d.take(false), block.ErrNoSpace)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_ = server.Shutdown(ended) // the test's cleanup waits for the end
	p.wantEnd()
	d.release(block.ErrNoSpace)
}

func TestAClientWithStructuredRepliesReceivesENOSPC(t *testing.T) {
	_, d, path := startWaitingForSpace(t)
	p := connect(t, path, "demo", true)
	if flags := writeWithoutSpace(p, d, make([]byte, 512)); flags != 0 {
		t.Errorf("the write has the flags %b", flags)
	}
	length := binary.BigEndian.Uint32(p.read(structuredSize)[16:])
	if code := errno(binary.BigEndian.Uint32(p.read(int(length)))); code != nbdENOSPC {
		t.Errorf("error %d", code)
	}
}
