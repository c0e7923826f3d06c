package print

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// BenchmarkStatOfALargeCluster measures all that stat does, with a real leader at the other end of
// a connection. Its 1,000 chunk servers and 10,000 clients are simulated, and report each second. A
// host with ten of the servers is down.
func BenchmarkStatOfALargeCluster(b *testing.B) {
	const servers, clients, perHost, terminalRows = 1000, 10_000, 10, 20
	c := metatest.New(b)
	defer c.Close()
	c.Lead()
	var all []*metatest.Server
	for i := range servers {
		all = append(all, c.Add(fmt.Sprint("host", i/perHost)))
	}
	var renewals []*metapb.RenewRequest
	for i := range clients {
		renewals = append(renewals, openVolume(b, c, i))
	}
	ctx, cancel := context.WithCancel(b.Context())
	var renewing sync.WaitGroup
	defer renewing.Wait()
	defer cancel()
	renew := func() {
		for _, r := range renewals {
			_, _ = c.Leader().Renew(ctx, r) // a client that has lost its lease is missed in the answer
		}
	}
	renew()
	renewing.Go(func() {
		for tick := time.Tick(time.Second); ctx.Err() == nil; <-tick {
			renew()
		}
	})
	for _, s := range all[:perHost] {
		s.Stop()
	}
	meta := serve(b, c.Leader())
	var out strings.Builder
	for b.Loop() {
		reply, err := meta.Status(ctx, &metapb.StatusRequest{Clients: true, Events: 5})
		if err != nil || len(reply.InUse) != clients {
			b.Fatalf("%d clients, %v", len(reply.GetInUse()), err)
		}
		out.Reset()
		if err := StatusText(&out, views.NewStatus(reply), Screen{Rows: terminalRows, Width: 100}); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(strings.Count(out.String(), "\n")), "lines")
	if testing.Verbose() {
		b.Log("\n" + out.String())
	}
}

// openVolume has a client open a volume of its own, and returns how it renews the lease.
func openVolume(b *testing.B, c *metatest.Cluster, i int) *metapb.RenewRequest {
	id := &metapb.Client{Id: fmt.Appendf(nil, "%-16d", i), Incarnation: 1, Host: fmt.Sprint("client", i)}
	opened, err := c.Leader().Open(b.Context(), &metapb.OpenRequest{Client: id, Path: c.Create(fmt.Sprint("/vm", i), 3, 2).Path})
	if err != nil {
		b.Fatal(err)
	}
	io := &metapb.IO{WriteBytes: uint64(i) << 10, Writes: float32(i) / 4, LatencyUs: 900, LatencyMaxUs: 21_000}
	return &metapb.RenewRequest{Client: id, Io: io, Held: []*metapb.Held{{File: opened.File.Id, Epoch: opened.Epoch, Io: io}}}
}

func serve(b *testing.B, leader metapb.MetaServer) metapb.MetaClient {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	server := grpc.NewServer()
	metapb.RegisterMetaServer(server, leader)
	go func() { _ = server.Serve(listener) }()
	b.Cleanup(server.Stop)
	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64<<20)))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { conn.Close() })
	return metapb.NewMetaClient(conn)
}

func TestStatFitsItsWidthUnlessItIsWide(t *testing.T) {
	widest := func(screen Screen) (n int) {
		var out strings.Builder
		if err := StatusText(&out, views.NewStatus(status()), screen); err != nil {
			t.Fatal(err)
		}
		for line := range strings.SplitSeq(out.String(), "\n") {
			n = max(n, len(line))
		}
		return n
	}
	if fitted, wide := widest(Screen{Rows: 20, Width: 100}), widest(Screen{}); fitted > 100 || wide <= 100 {
		t.Errorf("%d columns by default, %d with --wide", fitted, wide)
	}
}
