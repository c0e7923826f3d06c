package vhost

import (
	"bytes"
	"net"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"pstorage/blockstore/block"
	"pstorage/target/vhost/vhosttest"
)

func seedMessages(f *testing.F) {
	for kind, size := range payloadSizes {
		f.Add(encode(kind, flagNeedReply, make([]byte, size)))
	}
	words := func(values ...uint64) (b []byte) {
		for _, v := range values {
			b = le.AppendUint64(b, v)
		}
		return b
	}
	f.Add(slices.Concat(encode(setMemTable, 0, words(1, 0, 4096, 0, 0)), encode(setInflightFD, 0, words(4096, 4096, 4<<16|1)),
		encode(setVringNum, 0, words(4<<32)), encode(setVringAddr, 0, words(1<<32, 0, 256, 128, 256)), encode(setLogBase, 0, words(8, 8000)),
		encode(setVringKick, 0, words(0)), encode(setFeatures, 0, words(featureLogAll)), encode(getVringBase, 0, words(0))))
}

func FuzzDecode(f *testing.F) {
	seedMessages(f)
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := decode(bytes.NewReader(data))
		if err == nil && (len(m.payload) < payloadSizes[m.kind] || !bytes.HasPrefix(data, encode(m.kind, m.flags, m.payload))) {
			t.Errorf("decoded %+v", m)
		}
	})
}

// FuzzSession sends messages with the files that they need. The server must survive them, and
// release everything.
func FuzzSession(f *testing.F) {
	seedMessages(f)
	f.Fuzz(func(t *testing.T, data []byte) {
		conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: serve(t, newDisk()).path, Net: "unix"})
		must(t, err)
		defer conn.Close()
		memory, err := unix.MemfdCreate("fuzz", unix.MFD_CLOEXEC)
		must(t, err)
		event, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
		must(t, err)
		defer closeFiles(memory, event)
		must(t, unix.Ftruncate(memory, 2*vhosttest.PageSize))
		input := bytes.NewReader(data[:min(len(data), 1024)]) // the replies must fit into the socket
		for m, err := decode(input); err == nil; m, err = decode(input) {
			file := memory
			if m.kind >= setVringKick && m.kind <= setVringErr {
				file = event
			}
			_, _, _ = conn.WriteMsgUnix(encode(m.kind, m.flags, m.payload), unix.UnixRights(file), nil) // it may have closed
		}
		must(t, conn.CloseWrite())
		_, _ = new(bytes.Buffer).ReadFrom(conn) // until the server closes
	})
}

// FuzzChain uses its input as guest memory in two adjacent regions, with a table at address 0.
func FuzzChain(f *testing.F) {
	describe := func(address uint64, length uint32, flags, next uint16) []byte {
		return le.AppendUint16(le.AppendUint16(le.AppendUint32(number(address), length), flags), next)
	}
	for _, kind := range []uint64{typeRead, typeWrite, typeFlush, typeDiscard} {
		for _, data := range [][]byte{
			describe(200, 512, descriptorNext|descriptorWrite, 2), describe(200, 512, descriptorNext, 2), describe(80, 16, descriptorNext, 2),
		} {
			f.Add(slices.Concat(describe(64, 16, descriptorNext, 1), data, describe(100, 1, descriptorWrite, 0),
				describe(0, 48, descriptorIndirect, 0), number(kind), number(1)), uint16(kind%2*3))
		}
	}
	f.Fuzz(func(t *testing.T, input []byte, head uint16) {
		data := make([]byte, 1024)
		copy(data, input)
		m := &memory{regions: []region{{data: data[:512:512]}, {data: data[512:], guest: 512}}}
		r, before := new(request), slices.Clone(data)
		if r.walk(m, data[:8*descriptorSize], head) != nil {
			return
		}
		if r.Err = r.parse(m); r.Err == nil {
			must(t, r.load(m))
			must(t, block.Check(&r.Request, 1<<63-1))
		}
		r.answer(m, &dirtyLog{})
		for _, s := range append(r.writable.list, segment{r.status, 1}) {
			if m.contains(s.address, s.length) && s.length > 0 {
				copy(before[s.address:][:s.length], data[s.address:])
			}
		}
		if !bytes.Equal(before, data) || len(r.readable.list)+len(r.writable.list) > maxDescriptors+1 {
			t.Error("the chain is unbounded, or memory outside of its writable buffers has changed")
		}
	})
}
