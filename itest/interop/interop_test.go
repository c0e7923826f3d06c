package interop

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"testing"

	nbdclient "github.com/pojntfx/go-nbd/pkg/client"
	"github.com/pojntfx/go-nbd/pkg/protocol"

	"pstorage/itest/harness/cluster"
)

// pair is a library's server, and the front end for the same protocol.
type pair struct {
	peer, own string
	serve     func(testing.TB, disk) string
	uri       func(*cluster.Cluster, string) string
}

var pairs = []pair{
	{"go-nbd", "pstorage-nbd", serveGoNBD, (*cluster.Cluster).NBD},
	{"gotgt", "pstorage-iscsi", serveGotgt, (*cluster.Cluster).ISCSI},
}

// The writes cross the border of a chunk, and of a block with its checksum.
func TestPeersAndFrontEndsSeeTheSameData(t *testing.T) {
	for _, p := range pairs {
		t.Run(p.peer, func(t *testing.T) {
			c := newCluster(t, "v")
			qemuIO(t, p.uri(c, "v"), "write -P 1 63M 2M")
			d, closeVolume := openVolume(t, c, "v")
			qemuIO(t, p.serve(t, d), "read -P 1 63M 2M", "read -P 0 0 1M", "write -P 2 127M 2M", "write -P 3 3584 1024")
			closeVolume()
			qemuIO(t, p.uri(c, "v"), "read -P 1 63M 2M", "read -P 2 127M 2M", "read -P 0 0 3584", "read -P 3 3584 1024", "read -P 0 4608 4096")
		})
	}
}

func dialNBD(t *testing.T, c *cluster.Cluster) net.Conn {
	uri, err := url.Parse(c.NBD("v"))
	must(t, err)
	conn, err := net.Dial("tcp", uri.Host)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

// The cluster has one volume, since go-nbd's client reads only the first reply of a list.
func TestGoNBDListsTheVolume(t *testing.T) {
	names, err := nbdclient.List(dialNBD(t, newCluster(t, "v")))
	if err != nil || !slices.Equal(names, []string{"v"}) {
		t.Errorf("%q, %v", names, err)
	}
}

// go-nbd's own Connect needs a device of the kernel, and gives NBD_OPT_GO a length of 0, which the
// protocol forbids. So this client is made of go-nbd's definitions of the messages.
func TestGoNBDsMessagesAreUnderstood(t *testing.T) {
	conn := dialNBD(t, newCluster(t, "v"))
	send := func(parts ...any) {
		for _, part := range parts {
			must(t, binary.Write(conn, binary.BigEndian, part))
		}
	}
	receive := func(into any) { must(t, binary.Read(conn, binary.BigEndian, into)) }
	receive(&protocol.NegotiationNewstyleHeader{})
	send(uint32(protocol.NEGOTIATION_HANDSHAKE_FLAG_FIXED_NEWSTYLE),
		protocol.NegotiationOptionHeader{OptionMagic: protocol.NEGOTIATION_MAGIC_OPTION, ID: protocol.NEGOTIATION_ID_OPTION_GO, Length: 4 + 1 + 2},
		uint32(1), []byte("v"), uint16(0))
	for reply := (protocol.NegotiationReplyHeader{}); reply.Type != protocol.NEGOTIATION_TYPE_REPLY_ACK; {
		if receive(&reply); reply.Type != protocol.NEGOTIATION_TYPE_REPLY_ACK && reply.Type != protocol.NEGOTIATION_TYPE_REPLY_INFO {
			t.Fatalf("%+v", reply)
		}
		_, err := io.CopyN(io.Discard, conn, int64(reply.Length))
		must(t, err)
	}
	request := func(kind uint16, data []byte) {
		send(protocol.TransmissionRequestHeader{RequestMagic: protocol.TRANSMISSION_MAGIC_REQUEST, Type: kind, Handle: 7, Offset: 1 << 20, Length: 4096}, data)
		var reply protocol.TransmissionReplyHeader
		if receive(&reply); reply != (protocol.TransmissionReplyHeader{ReplyMagic: protocol.TRANSMISSION_MAGIC_REPLY, Handle: 7}) {
			t.Fatalf("%+v", reply)
		}
	}
	written, read := bytes.Repeat([]byte("pstorage"), 512), make([]byte, 4096)
	request(protocol.TRANSMISSION_TYPE_REQUEST_WRITE, written)
	request(protocol.TRANSMISSION_TYPE_REQUEST_READ, nil)
	if receive(read); !bytes.Equal(read, written) {
		t.Error("other data are read than were written")
	}
}

// BenchmarkSideBySide has qemu-img use the four servers, each on a volume of the same cluster.
func BenchmarkSideBySide(b *testing.B) {
	c := newCluster(b, "go-nbd", "pstorage-nbd", "gotgt", "pstorage-iscsi")
	for _, p := range pairs {
		d, _ := openVolume(b, c, p.peer)
		uris := map[string]string{p.own: p.uri(c, p.own), p.peer: p.serve(b, d)}
		for _, uri := range uris {
			qemuIO(b, uri, fmt.Sprint("write 0 ", volumeSize))
		}
		for _, direction := range []string{"read", "write"} {
			for _, depth := range []int{1, 32} {
				for _, name := range []string{p.own, p.peer} {
					b.Run(fmt.Sprintf("%s/depth=%d/%s", direction, depth, name), func(b *testing.B) { measure(b, uris[name], direction, depth) })
				}
			}
		}
	}
}

var completed = regexp.MustCompile(`completed in ([0-9.]+) seconds`)

// measure reports requests of 4 KiB a second, by qemu-img's own clock, which leaves the login out.
// They are so far apart that no server can merge them.
func measure(b *testing.B, uri, direction string, depth int) {
	line := []string{"qemu-img", "bench", "-f", "raw", "-s", "4k", "-S", "260k", "-d", strconv.Itoa(depth), "-c", strconv.Itoa(b.N), uri}
	if direction == "write" {
		line = append(line, "-w")
	}
	found := completed.FindStringSubmatch(run(b, line...))
	if found == nil {
		b.Fatal("qemu-img gives no time")
	}
	seconds, err := strconv.ParseFloat(found[1], 64)
	must(b, err)
	b.ReportMetric(float64(b.N)/seconds, "requests/s")
	b.ReportMetric(0, "ns/op")
}
