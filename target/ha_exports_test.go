package target

import (
	"context"
	"io"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/itest/harness/ports"
	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
	"pstorage/target/nbd"
)

// TestAnExportIsServedWhereItsAddressIs: and nowhere else, once the node takes part. Other exports
// of its volume move with it.
func TestAnExportIsServedWhereItsAddressIs(t *testing.T) {
	port, err := ports.Free()
	if err != nil {
		t.Fatal(err)
	}
	address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	c, exports := newChosen(&metapb.Export{Name: "moves", Path: "/a", Address: address},
		&metapb.Export{Name: "backup", Path: "/a", ReadOnly: true})
	leader := &theLeader{down: make(chan *hapb.ToNode, 1000), report: make(chan *hapb.Report, 1)}
	book := &oneTarget{served: make(chan []*targetpb.Served, 1), changed: make(chan struct{}), target: &targetpb.Target{}}
	d, err := Start(t.Context(), Config{Catalog: exports.Volumes, NBD: []string{"127.0.0.1:0"},
		NBDExports: exports, Registered: &Registered{Registry: book, Host: "id-1", LUNs: exports.Volumes.LUNs(),
			HA: &HA{Client: leader, Lease: &longLease{began: time.Now()}, Hello: &hapb.Hello{}, Folder: t.TempDir()}}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.Close(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	part := &hapb.Part{Part: &hapb.Part_Export{Export: "moves"}}
	leader.order(t, hapb.Order_SERVE, "nbd:moves", part, hapb.Serving_SERVING)
	client, _, err := nbd.Dial(t.Context(), address, "moves", nbd.Session{})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	awaitTransmission(t, client) // a client that is still connecting would be disconnected audibly
	reader, _, err := nbd.Dial(t.Context(), address, "backup", nbd.Session{})
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	if _, _, err := nbd.Dial(t.Context(), address, "b", nbd.Session{}); err == nil {
		t.Error("a volume without an export is served at the address of an export")
	}
	leader.order(t, hapb.Order_HAND_OVER, "nbd:moves", part, hapb.Serving_STOPPED)
	c.mu.Lock()
	closed := c.devices[0].isClosed()
	c.mu.Unlock()
	if !closed {
		t.Error("the volume is still open")
	}
	if err := client.SetReadDeadline(time.Now().Add(10 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	if n, err := client.Read(make([]byte, 1)); n > 0 || !closedSilently(err) {
		t.Errorf("the client hears %d bytes, %v", n, err)
	}
	for _, at := range []string{address, d.NBD()[0]} {
		for _, name := range []string{"moves", "backup"} {
			if _, _, err := nbd.Dial(t.Context(), at, name, nbd.Session{}); err == nil {
				t.Errorf("export %s is still served at %s", name, at)
			}
		}
	}
}

// awaitTransmission has a flush answered.
func awaitTransmission(t *testing.T, client net.Conn) {
	t.Helper()
	flush := [28]byte{0x25, 0x60, 0x95, 0x13, 7: 3} // the magic number, and NBD_CMD_FLUSH
	if _, err := client.Write(flush[:]); err != nil {
		t.Fatal(err)
	}
	var reply [16]byte
	if _, err := io.ReadFull(client, reply[:]); err != nil {
		t.Fatal(err)
	}
}

func TestEachConnectionToAMovingExportIsReportedBeforeItIsServed(t *testing.T) {
	_, exports := newChosen(&metapb.Export{Name: "moves", Path: "/a"})
	var reports atomic.Int32
	server := nbd.New(nbd.Config{Catalog: exports.Volumes})
	m := &movingExports{server: server, listeners: map[string]net.Listener{}, report: func() { reports.Add(1) },
		listen: func(context.Context, string) (net.Listener, error) { return net.Listen("tcp", "127.0.0.1:0") }}
	if err := m.begin(t.Context(), &metapb.Export{Name: "moves"}); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := server.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	for want := int32(1); want <= 2; want++ {
		c, err := net.Dial("tcp", m.listeners["moves"].Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(make([]byte, 1)); err != nil || reports.Load() != want {
			t.Errorf("%d reports at the greeting of connection %d: %v", reports.Load(), want, err)
		}
		c.Close()
	}
}
