package nvme

import (
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"testing/synctest"

	host "pstorage/itest/harness/nvme"
)

func TestAMalformedPDUEndsOnlyItsConnection(t *testing.T) {
	for name, damage := range map[string]func([]byte){
		"type":          func(b []byte) { b[0] = 0x42 },
		"header length": func(b []byte) { b[2]++ },
		"header digest": func(b []byte) { b[48]++ },
		"digest flag":   func(b []byte) { b[1] = 0 },
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				c, err := l.try(host.Options{Host: hostA, Digests: true})
				must(t, err)
				q, err := c.AddQueue(2)
				must(t, err)
				capsule := q.Encode(host.Write(1, 0, filled(1, 512)))
				damage(capsule)
				_, err = q.Write(capsule)
				must(t, err)
				expect(t, q.Receive(), host.ErrTerminated)
				expect(t, q.Receive(), io.EOF)
				expectData(t, c.IO, 0, filled(0, 512))
			})
		})
	}
}

func TestDamagedDataIsNotWritten(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c, err := l.try(host.Options{Host: hostA, Digests: true})
		must(t, err)
		write := host.Write(1, 0, filled(1, 512))
		capsule := c.IO.Encode(write)
		capsule[200]++
		_, err = c.IO.Write(capsule)
		must(t, err)
		expect(t, c.IO.Wait(write), host.DamagedData)
		expectData(t, c.IO, 0, filled(0, 512))
	})
}

// faultyConn sends in pieces, of which the last is a single byte. It can change a byte of each PDU.
type faultyConn struct {
	net.Conn
	damaged int // the offset; 0: none
}

func (c faultyConn) Write(b []byte) (int, error) {
	if c.damaged > 0 && c.damaged < len(b) {
		b = slices.Concat(b[:c.damaged], []byte{b[c.damaged] + 1}, b[c.damaged+1:])
	}
	for _, piece := range [][]byte{b[:10], b[10 : len(b)-1], b[len(b)-1:]} {
		if _, err := c.Conn.Write(piece); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

func TestRequestedDataMayComeInPDUsOfAnySize(t *testing.T) {
	data, random := make([]byte, maxTransfer), rand.NewChaCha8([32]byte{})
	for _, digests := range []bool{false, true} {
		inLab(t, func(t *testing.T, l *lab) {
			c, err := l.try(host.Options{Host: hostA, Digests: digests})
			must(t, err)
			c.IO.Conn = faultyConn{Conn: c.IO.Conn}
			for _, c.IO.MaxData = range []int{0, 5000, 128 << 10, 600 << 10} {
				random.Read(data)
				must(t, c.IO.Do(host.Write(1, 0, data)))
				expectData(t, c.IO, 0, data)
			}
		})
	}
}

func TestDamagedDataInALargePDUIsNotWritten(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		c, err := l.try(host.Options{Host: hostA, Digests: true})
		must(t, err)
		c.IO.Conn = faultyConn{c.IO.Conn, 500 << 10}
		for _, c.IO.MaxData = range []int{0, 600 << 10} {
			expect(t, c.IO.Do(host.Write(1, 0, filled(1, maxTransfer))), host.DamagedData)
			expectData(t, c.IO, 0, filled(0, maxTransfer))
		}
	})
}

func TestConnectConfirmsWhetherFlowControlIsDisabled(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for attributes, want := range map[uint32]uint16{0: 1, bitNoFlowControl: 0xffff} {
			conn, err := l.dial()
			must(t, err)
			defer conn.Close()
			q, err := host.NewQueue(conn, false)
			must(t, err)
			data := make([]byte, connectDataSize)
			le.PutUint16(data[connectController:], anyController)
			copy(data[connectSubsystem:], testName)
			copy(data[connectHostNQN:], hostA)
			connect := host.New(opFabrics, fabricsConnect, 0, attributes<<16|31).Sending(data)
			must(t, q.Do(connect))
			if connect.Head != want {
				t.Errorf("attributes %#x: head %#x, want %#x", attributes, connect.Head, want)
			}
		}
	})
}

func seedCapsule(c *host.Command) []byte {
	b := slices.Concat([]byte{pduCommand, 0, byte(commandHeader), 7: 0}, c.Entry[:], c.Out)
	if b[8+39] = sglTransport; len(c.Out) > 0 {
		b[3], b[8+39] = byte(commandHeader), sglInCapsule
	}
	le.PutUint32(b[4:], uint32(len(b)))
	le.PutUint32(b[8+32:], uint32(len(c.In)+len(c.Out)))
	return b
}

// FuzzQueue sends bytes to a connected queue. Whatever they are, the server must free everything
// once the host is gone.
func FuzzQueue(f *testing.F) {
	for _, c := range []*host.Command{host.Write(1, 0, filled(1, 512)), host.Read(1, 0, 512), host.Deallocate(1, [2]uint64{0, 8}), host.Register(1, 1),
		host.Acquire(1, 1, 1), host.Identify(1, 0), host.Log(logANA, 64), host.Event(), host.New(opWrite, 1).Expecting(512)} {
		f.Add(false, seedCapsule(c))
		f.Add(true, seedCapsule(c))
	}
	f.Add(false, append(seedCapsule(host.Compare(1, 0, filled(0, 512)).Fused(1)), seedCapsule(host.Write(1, 0, filled(1, 512)).Fused(2))...))
	f.Add(false, append(seedCapsule(host.New(opWrite, 1).Expecting(512)), pduH2CData, 0, 24, 24, 25, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 9))
	f.Fuzz(func(t *testing.T, isAdmin bool, input []byte) {
		inLab(t, func(t *testing.T, l *lab) {
			c := l.connect(hostA)
			q := c.IO
			if isAdmin {
				q = c.Admin
			}
			go io.Copy(io.Discard, q)
			_, _ = q.Write(input) // the server may close the connection first
			synctest.Wait()
			c.Close()
			must(t, l.server.Shutdown(t.Context()))
			if opens, _ := l.counts(); opens != 0 || l.server.memory.Load() != defaultMemory {
				t.Errorf("%d opens and %d bytes of the budget are left", opens, l.server.memory.Load())
			}
		})
	})
}
