package access

import (
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"pstorage/cs/wire"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
	"pstorage/meta/trust/trusttest"
)

var closed = Rules{Mode: transport.Closed}

// closedServer returns a server of a cluster that encrypts, and a client of that cluster.
func closedServer(t *testing.T, ours *trusttest.Cluster) (*server, *Guard) {
	s := serve(t, ours.Join("server", trust.Chunks))
	s.tell(s.Guard, &metapb.Protection{Mode: uint32(transport.Closed)})
	return s, New(ours.Join("client", trust.Client), closed, quiet)
}

func (s *server) serveLocally(t *testing.T) {
	l, err := s.ListenLocally(s.address)
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = s.data.Serve(l) }() // it ends with the server
}

func expectProtocol(t *testing.T, g *Guard, address, want string) *Conn {
	t.Helper()
	c, err := dial(t, g, address, wire.Hello{})
	if err != nil {
		t.Fatal(err)
	}
	if c.Protocol() != want || c.Outdated() {
		t.Errorf("protocol %q, want %q; outdated: %v", c.Protocol(), want, c.Outdated())
	}
	return c
}

func TestLocalClientsAuthenticateButDoNotEncrypt(t *testing.T) {
	ours := trusttest.New(t, "pcs1")
	s, client := closedServer(t, ours)
	expectProtocol(t, client, s.address, trust.Data) // loopback alone does not count
	s.serveLocally(t)
	c := expectProtocol(t, client, s.address, trust.DataCRC)

	if _, err := dial(t, New(ours.Join("viewer", trust.Viewer), closed, quiet), s.address, wire.Hello{}); !errors.Is(err, trust.ErrRole) {
		t.Errorf("a viewer: %v", err)
	}
	nc, err := net.Dial("unix", LocalName(s.address))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := wire.Open(t.Context(), nc, s.address, wire.Hello{Client: [16]byte{2}, Session: 1}); err == nil {
		t.Error("a client without a certificate is served")
	}

	own, err := client.endpoint.Node.Credentials()
	if err != nil {
		t.Fatal(err)
	}
	s.tell(s.Guard, &metapb.Protection{Mode: uint32(transport.Closed), Revoked: [][]byte{own.Identity.Node[:]}})
	ended(t, c)
}

// squat takes the name of a server's socket, and returns the bytes that the first client sends.
func squat(t *testing.T, address string, listen func(func())) <-chan int {
	var l net.Listener
	var err error
	if listen(func() { l, err = net.Listen("unix", LocalName(address)) }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	received := make(chan int, 1)
	go func() {
		if nc, err := l.Accept(); err == nil {
			n, _ := io.ReadFull(nc, make([]byte, 1))
			nc.Close()
			received <- n
		}
	}()
	return received
}

func TestTCPFollowsAFailureOfTheLocalSocket(t *testing.T) {
	s, client := closedServer(t, trusttest.New(t, "pcs1"))
	received := squat(t, s.address, func(listen func()) { listen() })
	expectProtocol(t, client, s.address, trust.Data)
	if <-received == 0 {
		t.Error("the socket was not tried")
	}
}

func TestTheSocketOfAnotherUserGetsNothing(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can listen as another user")
	}
	s, client := closedServer(t, trusttest.New(t, "pcs1"))
	received := squat(t, s.address, func(listen func()) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			runtime.LockOSThread() // the thread ends with the goroutine
			if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, 0, 65534, 0); errno != 0 {
				t.Error(errno)
			}
			listen()
		}()
		<-done
	})
	expectProtocol(t, client, s.address, trust.Data)
	if <-received != 0 {
		t.Error("the client has begun a handshake")
	}
}
