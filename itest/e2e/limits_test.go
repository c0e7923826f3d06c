//go:build e2e

package e2e

import (
	"encoding/hex"
	"encoding/json"
	"io"
	"net"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"pstorage/admin/views"
	"pstorage/cs/wire"
	"pstorage/itest/harness/cluster"
	"pstorage/meta/discovery"
)

// plain hides the socket from package wire, which would need more files to watch it.
type plain struct{ net.Conn }

// dialing opens the nth connection to a server.
type dialing func(n int) (io.Closer, error)

// A large cluster has thousands of clients, which are connected to all of its servers.
func TestServersTakeTenThousandConnections(t *testing.T) {
	// Not parallel: it needs most descriptors of this process.
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
		t.Fatal(err)
	}
	const others = 4096 // files that servers and test need besides
	fit := max(int(files.Cur)-others, 0)
	count := min(fullOrShort(10_000, 1000), fit)
	c := newCluster(t, cluster.Options{Servers: 1, Metrics: true})
	var status views.Status
	if err := json.Unmarshal([]byte(command(t, c, "stat", "--json")), &status); err != nil {
		t.Fatal(err)
	}
	list, err := os.ReadFile(discovery.Paths(c.Dir, cluster.Name).BootstrapList())
	if err != nil {
		t.Fatal(err)
	}
	mds, err := discovery.ClientAddress(strings.Fields(string(list))[0])
	if err != nil {
		t.Fatal(err)
	}
	hello := wire.Hello{Server: status.CS[0].ID, Incarnation: 1, Session: 1}
	if _, err := hex.Decode(hello.ClusterID[:], []byte(status.ClusterID)); err != nil {
		t.Fatal(err)
	}
	hold(t, c.MDS[0], count, 48<<10, func(int) (io.Closer, error) { return openHTTP2(mds) })
	fit /= 2 // the rest may be for chunk files
	hold(t, c.CS[0], min(count, fit/wire.FilesPerConn), 48<<10, func(n int) (io.Closer, error) {
		nc, err := net.Dial("tcp", status.CS[0].Address)
		if err != nil {
			return nil, err
		}
		own := hello
		own.Client = [16]byte{1, byte(n), byte(n >> 8)}
		_, err = wire.Greet(t.Context(), plain{nc}, &own)
		return nc, err
	})
	command(t, c, "create", "v", "-s", "64M") // both servers still serve others
}

// hold opens connections to a server, and fails the test if each takes more than so many bytes
// there.
func hold(t *testing.T, server *cluster.Process, count int, limit float64, dial dialing) {
	t.Helper()
	used := func() float64 {
		bytes, err := server.Metric(newContext(t), "process_resident_memory_bytes")
		if err != nil {
			t.Fatal(err)
		}
		return bytes
	}
	before := used()
	conns := make([]io.Closer, count)
	var next atomic.Int64
	done := make(chan error)
	for range runtime.GOMAXPROCS(0) * 4 {
		go func() {
			var err error
			for err == nil {
				n := int(next.Add(1)) - 1
				if n >= count {
					break
				}
				conns[n], err = dial(n)
			}
			done <- err
		}()
	}
	for range runtime.GOMAXPROCS(0) * 4 {
		if err := <-done; err != nil {
			t.Errorf("%s: %v", server.Name, err)
		}
	}
	each := (used() - before) / float64(count)
	t.Logf("%s: %d connections, %.0f KiB each", server.Name, count, each/1024)
	if each > limit {
		t.Errorf("that is more than the %.0f KiB that are expected", limit/1024)
	}
	for _, c := range conns {
		if c != nil {
			c.Close()
		}
	}
}

// openHTTP2 connects as a gRPC client does, and returns when the server has answered.
func openHTTP2(address string) (io.Closer, error) {
	c, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	if _, err = io.WriteString(c, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"); err != nil {
		return c, err
	}
	var settings [9]byte
	_, err = io.ReadFull(c, settings[:])
	return c, err
}
