package forward

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/inprocess"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/target/forward/forwardpb"
)

// cluster is a real cluster with one chunk server.
type cluster struct {
	meta    *client.Client
	volumes atomic.Int32
}

func must[T any](value T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

func start(t *testing.T) *cluster {
	t.Parallel()
	servers := must(inprocess.Start(t.Context(), t.TempDir(), 1, nil))(t)
	c := &cluster{meta: must(client.New(servers.MDS()))(t)}
	t.Cleanup(func() {
		if err := errors.Join(c.meta.Close(), servers.Close()); err != nil {
			t.Error(err)
		}
	})
	return c
}

func (c *cluster) create(t *testing.T, size int64, multiAttach uint32) string {
	return must(c.meta.Create(t.Context(), &metapb.CreateRequest{Path: fmt.Sprint("/v", c.volumes.Add(1)), Size: uint64(size),
		Attributes: &metapb.Attributes{ReplicasNorm: 1, ReplicasMin: 1, MultiAttach: multiAttach}}))(t).Path
}

// host is a front end, and the connections that it has made to others.
type host struct {
	*Node
	mu    sync.Mutex
	conns []net.Conn
}

func (c *cluster) host(t *testing.T, name string) *host { return newHost(t, c.meta, name) }

func newHost(t *testing.T, meta metapb.MetaClient, name string) *host {
	store := must(blockstore.New(blockstore.Config{Meta: meta, Identity: blockstore.Identity{ID: uuid.New(), Incarnation: 1}, Host: name, HostID: name}))(t)
	h := &host{}
	h.Node = New(Config{Client: store, Listen: func() (net.Listener, error) { return net.Listen("tcp", "127.0.0.1:0") },
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			h.mu.Lock()
			defer h.mu.Unlock()
			if err == nil {
				h.conns = append(h.conns, conn)
			}
			return conn, err
		}})
	t.Cleanup(func() {
		h.Close()
		_ = store.Close() // some tests leave volumes that have lost their leases
	})
	return h
}

func (h *host) disconnect() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, conn := range h.conns {
		_ = conn.Close()
	}
	h.conns = nil
}

func (h *host) open(t *testing.T, path string, forwarding bool) Device {
	t.Helper()
	d := must(h.Open(t.Context(), path, blockstore.OpenOptions{}))(t)
	if d.Forwarding() != forwarding {
		t.Fatalf("forwarding: %v, want %v", d.Forwarding(), forwarding)
	}
	return d
}

func (c *cluster) attach(t *testing.T, path, name string, readOnly bool) error {
	_, err := metapb.NewAttachmentsClient(c.meta).AttachVolume(t.Context(),
		&metapb.AttachVolumeRequest{Path: path, Host: &metapb.HostName{Name: name, Id: name}, ReadOnly: readOnly})
	return err
}

func (c *cluster) detach(t *testing.T, path, name string, force bool) error {
	_, err := metapb.NewAttachmentsClient(c.meta).DetachVolume(t.Context(),
		&metapb.DetachVolumeRequest{Path: path, Host: &metapb.HostName{Name: name, Id: name}, Force: force})
	return err
}

func succeed(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func write(d block.Device, seed uint64) error {
	r := blocktest.Write(0, blocktest.Bytes(seed, block.Size))
	blocktest.Do(d, r)
	return r.Err
}

func expect(t *testing.T, d block.Device, seed uint64) {
	t.Helper()
	r := blocktest.Read(0, block.Size)
	if blocktest.Must(t, d, r); !bytes.Equal(r.Data, blocktest.Bytes(seed, block.Size)) {
		t.Fatalf("the volume does not hold write %d", seed)
	}
}

func TestAForwardingDeviceConforms(t *testing.T) {
	effort.Slow(t)
	c := start(t)
	a, b := c.host(t, "a"), c.host(t, "b")
	blocktest.Run(t, func(t *testing.T, size int64) block.Device {
		path := c.create(t, size, metapb.MultiAttachOn)
		a.open(t, path, false)
		return b.open(t, path, true)
	})
}

func TestRequestsSurviveBrokenConnectionsAndHandovers(t *testing.T) {
	c := start(t)
	path, hosts := c.create(t, 1<<20, metapb.MultiAttachOn), []*host{c.host(t, "a"), c.host(t, "b")}
	source := hosts[0].open(t, path, false)
	for round := range uint64(10) {
		h := hosts[(round+1)%2]
		next := h.open(t, path, true)
		var events sync.WaitGroup
		for n := range uint64(60) {
			switch n {
			case 10, 20:
				events.Go(h.disconnect)
			case 40:
				events.Go(func() {
					if err := source.Close(); err != nil {
						t.Error(err)
					}
				})
			}
			succeed(t, write(next, 100*round+n))
			expect(t, next, 100*round+n)
		}
		events.Wait()
		if expect(t, next, 100*round+59); next.Forwarding() {
			t.Fatal("the lease has not followed")
		}
		source = next
	}
}

func TestAVolumeIsNotSharedByDefault(t *testing.T) {
	c := start(t)
	path := c.create(t, 1<<20, 0)
	c.host(t, "a").open(t, path, false)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if d, err := c.host(t, "b").Open(ctx, path, blockstore.OpenOptions{}); err == nil || blockstore.RouteOf(err) != nil {
		t.Errorf("the second host gets %v, %v", d, err)
	}
}

func TestADetachedHostFailsUntilItOpensTheVolumeAgain(t *testing.T) {
	effort.Slow(t)
	for _, victim := range []string{"holder", "forwarder"} {
		t.Run(victim, func(t *testing.T) {
			c := start(t)
			path, hosts := c.create(t, 1<<20, 0), map[string]*host{"holder": c.host(t, "holder"), "forwarder": c.host(t, "forwarder")}
			succeed(t, c.attach(t, path, "holder", false), c.attach(t, path, "forwarder", false))
			fenced, survivor := hosts["holder"].open(t, path, false), hosts["forwarder"].open(t, path, true)
			if victim == "forwarder" {
				fenced, survivor = survivor, fenced
			}
			succeed(t, write(fenced, 1), c.detach(t, path, victim, true), write(survivor, 2))
			if _, err := hosts[victim].Open(t.Context(), path, blockstore.OpenOptions{}); !errors.Is(err, block.ErrDetached) {
				t.Errorf("open after the detachment: %v", err)
			}
			succeed(t, c.attach(t, path, victim, false))
			if err := write(fenced, 3); !errors.Is(err, block.ErrLostLease) || !block.IsDead(fenced) {
				t.Errorf("a write after the detachment: %v", err)
			}
			expect(t, hosts[victim].open(t, path, true), 2)
		})
	}
}

func TestChangesOfAttachmentsRespectCurrentUsers(t *testing.T) {
	effort.Slow(t)
	for name, change := range map[string]func(*testing.T, *cluster, string) error{
		"detach the holder":         func(t *testing.T, c *cluster, path string) error { return c.detach(t, path, "a", false) },
		"attach the holder to read": func(t *testing.T, c *cluster, path string) error { return c.attach(t, path, "a", true) },
		"attach another host":       func(t *testing.T, c *cluster, path string) error { return c.attach(t, path, "b", false) },
		"detach a host that forwards": func(t *testing.T, c *cluster, path string) error {
			succeed(t, c.attach(t, path, "a", false), c.attach(t, path, "b", false))
			c.host(t, "b").open(t, path, true)
			return c.detach(t, path, "b", false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := start(t)
			path := c.create(t, 1<<20, 0)
			d := c.host(t, "a").open(t, path, false)
			if err := change(t, c, path); status.Code(err) != codes.FailedPrecondition {
				t.Errorf("the change gives %v", err)
			}
			succeed(t, write(d, 1))
		})
	}
}

func TestAReadOnlyHolderCarriesTheWritesOfOthers(t *testing.T) {
	c := start(t)
	path := c.create(t, 1<<20, 0)
	succeed(t, c.attach(t, path, "a", true), c.attach(t, path, "b", false))
	reader, writer := c.host(t, "a").open(t, path, false), c.host(t, "b").open(t, path, true)
	if !reader.ReadOnly() || writer.ReadOnly() {
		t.Errorf("read-only: %v and %v", reader.ReadOnly(), writer.ReadOnly())
	}
	succeed(t, write(writer, 1))
	expect(t, reader, 1)
	if _, err := c.host(t, "c").Open(t.Context(), path, blockstore.OpenOptions{}); !errors.Is(err, block.ErrDetached) {
		t.Errorf("a host without an attachment gets %v", err)
	}
}

func TestAForwardingDeviceGrowsAndEndsWithItsVolume(t *testing.T) {
	c := start(t)
	path := c.create(t, 1<<20, metapb.MultiAttachOn)
	c.host(t, "a").open(t, path, false)
	d := c.host(t, "b").open(t, path, true)
	must(c.meta.Resize(t.Context(), &metapb.ResizeRequest{Path: path, Size: 2 << 20}))(t)
	eventually.Succeeds(t, time.Minute, func() error { return block.Check(blocktest.Read(1<<20, block.Size), d.Size()) })
	blocktest.Must(t, d, blocktest.Write(1<<20, blocktest.Bytes(1, block.Size)))
	must(c.meta.Remove(t.Context(), &metapb.RemoveRequest{Path: path, Force: true}))(t)
	<-d.(*device).ended
	if err := write(d, 2); !errors.Is(err, block.ErrLostLease) {
		t.Errorf("a write to the deleted volume: %v", err)
	}
}

func TestAHolderRefusesBadSessionsAndRequests(t *testing.T) {
	c := start(t)
	path := c.create(t, 1<<20, metapb.MultiAttachOn)
	holder, b := c.host(t, "a").open(t, path, false), c.host(t, "b")
	b.open(t, path, true)
	f := holder.(*held).Info()
	greet := func(change func(*forwardpb.Hello)) (*stream, string) {
		peer := newStream(must(net.Dial("tcp", b.conns[0].RemoteAddr().String()))(t))
		t.Cleanup(func() { _ = peer.conn.Close() })
		hello, welcome := &forwardpb.Hello{Version: version, File: f.Id, Epoch: f.Epoch, Holder: f.Holder, Client: []byte("c"), Attempt: 5}, &forwardpb.Welcome{}
		change(hello)
		succeed(t, peer.send(hello), readFrame(peer.in, maxGreeting, welcome))
		return peer, welcome.Refusal
	}
	peer, _ := greet(func(*forwardpb.Hello) {})
	for i, bad := range []struct {
		change func(*forwardpb.Hello)
		want   error
	}{
		{func(h *forwardpb.Hello) { h.Version++ }, errVersion},
		{func(h *forwardpb.Hello) { h.File++ }, errNotHeld},
		{func(h *forwardpb.Hello) { h.Epoch++ }, errNotHeld},
		{func(h *forwardpb.Hello) { h.Holder = "another" }, errNotHeld},
		{func(h *forwardpb.Hello) { h.Attempt-- }, errReplaced},
	} {
		if _, refusal := greet(bad.change); refusal != bad.want.Error() {
			t.Errorf("session %d: refusal %q, want %q", i, refusal, bad.want)
		}
	}
	for _, m := range []*forwardpb.Request{{Id: 1, Op: 77}, {Id: 1, Op: uint32(block.Write), Length: 512},
		{Id: 1, Op: uint32(block.Read), Offset: -512, Length: 512}} {
		reply := &forwardpb.Reply{}
		for succeed(t, peer.send(m)); reply.Id == 0; {
			succeed(t, readFrame(peer.in, maxMessage, reply))
		}
		if err := errorOf(reply); !errors.Is(err, block.ErrInvalid) {
			t.Errorf("%v gives %v", m, err)
		}
	}
	succeed(t, write(holder, 1))
}
