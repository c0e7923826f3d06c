package meta

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

// A method that the leader's services lack would be answered as unimplemented.
func TestEveryCallReachesTheLeader(t *testing.T) {
	s := start(t, Config{Dir: create(t)})
	c := dial(t, s.ClientAddr())
	for service, info := range s.grpc.GetServiceInfo() {
		for _, m := range info.Methods {
			if m.IsClientStream || m.IsServerStream {
				continue
			}
			err := c.Invoke(within(t), "/"+service+"/"+m.Name, &emptypb.Empty{}, &emptypb.Empty{})
			if code := status.Code(err); code == codes.Unimplemented || code == codes.Internal {
				t.Errorf("%s/%s: %v", service, m.Name, err)
			}
		}
	}
}

// The same with a real log and real streams.
func TestASnapshotIsTakenWithTheHelpOfItsHolder(t *testing.T) {
	c, ctx := dial(t, start(t, Config{Dir: create(t)}).ClientAddr()), within(t)
	if _, err := c.Create(ctx, &metapb.CreateRequest{Path: "/f", Size: 1 << 30}); err != nil {
		t.Fatal(err)
	}
	me := &metapb.Client{Id: slices.Repeat([]byte{7}, 16), Host: "h"}
	opened, err := c.Open(ctx, &metapb.OpenRequest{KeepsPromise: true, Client: me, Path: "/f"})
	if err != nil {
		t.Fatal(err)
	}
	file, epoch := opened.File.Id, opened.Epoch
	if _, err := c.Settled(ctx, &metapb.SettledRequest{Client: me, File: file, Epoch: epoch}); err != nil {
		t.Fatal(err)
	}
	orders, err := c.Orders(ctx, &metapb.OrdersRequest{Client: me})
	if err != nil {
		t.Fatal(err)
	}
	held := make(chan *metapb.HoldReply, 1)
	go func() {
		defer close(held)
		o, err := orders.Recv()
		if err != nil {
			t.Error(err)
			return
		}
		r, err := c.Hold(ctx, &metapb.HoldRequest{Client: me, Request: o.Request, File: file, Epoch: epoch})
		if err != nil {
			t.Error(err)
			return
		}
		held <- r
	}()
	id := slices.Repeat([]byte{9}, 16)
	taken, err := c.Snapshot(ctx, &metapb.SnapshotRequest{Paths: []string{"/f"}, Ids: [][]byte{id}, Name: "s"})
	if err != nil || !bytes.Equal(taken.Snapshots[0].Id, id) {
		t.Fatalf("%v, %v", taken, err)
	}
	if r := <-held; r == nil || !r.Taken || !slices.Equal(r.Layers, []uint32{1, 2}) {
		t.Errorf("the holder hears %v", r)
	}
	late, err := c.Hold(ctx, &metapb.HoldRequest{Client: me, Request: []byte("long ago"), File: file, Epoch: epoch})
	if err != nil || late.Taken || !slices.Equal(late.Layers, []uint32{1, 2}) {
		t.Errorf("of a request that nobody knows: %v, %v", late, err)
	}
}

// Two clusters may have volumes of the same name, and an address may belong to the wrong one.
func TestACallMeantForAnotherClusterIsRefused(t *testing.T) {
	s := start(t, Config{Dir: create(t)}) // pcs1
	for name, want := range map[string]codes.Code{"": codes.OK, "pcs1": codes.OK, "pcs2": codes.InvalidArgument} {
		c, err := client.New([]string{s.ClientAddr()}, client.WithCluster(name))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		if _, err := dial(t, s.ClientAddr()).Create(within(t), &metapb.CreateRequest{Path: "/" + name + "f", Size: 1 << 20}); err != nil {
			t.Fatal(err)
		}
		_, err = c.Remove(within(t), &metapb.RemoveRequest{Path: "/" + name + "f"})
		if status.Code(err) != want || want != codes.OK && !strings.Contains(err.Error(), "belongs to cluster pcs1, not pcs2") {
			t.Errorf("for cluster %q: %v", name, err)
		}
		orders, err := c.Orders(within(t), &metapb.OrdersRequest{Client: &metapb.Client{Id: slices.Repeat([]byte{7}, 16), Host: "h"}})
		if err != nil {
			t.Fatal(err)
		}
		if want != codes.OK {
			if _, err := orders.Recv(); status.Code(err) != want {
				t.Errorf("a stream for cluster %q: %v", name, err)
			}
		}
	}
}
