package target_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"pstorage/blockstore"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/inprocess"
	initiator "pstorage/itest/harness/iscsi"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/target"
	"pstorage/target/forward"
	"pstorage/target/reservations"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// frontEnd serves a shared volume over iSCSI. It can be cut off from the other front ends.
type frontEnd struct {
	*target.Daemon
	t     *testing.T
	mu    sync.Mutex
	cut   bool
	conns []net.Conn
}

// sharedFrontEnds starts a cluster with the multi-attach volume v, and two front ends.
func sharedFrontEnds(t *testing.T) (a, b *frontEnd) {
	effort.Slow(t)
	t.Parallel()
	servers, err := inprocess.Start(t.Context(), t.TempDir(), 1, nil)
	succeed(t, err)
	meta, err := client.New(servers.MDS())
	succeed(t, err)
	t.Cleanup(func() { succeed(t, errors.Join(meta.Close(), servers.Close())) })
	_, err = meta.Create(t.Context(), &metapb.CreateRequest{Path: "/v", Size: 1 << 20,
		Attributes: &metapb.Attributes{ReplicasNorm: 1, ReplicasMin: 1, MultiAttach: metapb.MultiAttachOn}})
	succeed(t, err)
	return startFrontEnd(t, meta, "a"), startFrontEnd(t, meta, "b")
}

func startFrontEnd(t *testing.T, meta *client.Client, host string) *frontEnd {
	store, err := blockstore.New(blockstore.Config{Meta: meta, Identity: blockstore.Identity{ID: uuid.New(), Incarnation: 1}, Host: host, HostID: host})
	succeed(t, err)
	f, catalog := &frontEnd{t: t}, target.NewVolumes(store, meta, 0)
	catalog.ShareThrough(forward.New(forward.Config{Client: store, Dial: f.dial,
		Listen: func() (net.Listener, error) { return net.Listen("tcp", "127.0.0.1:0") }}))
	f.Daemon, err = target.Start(t.Context(), target.Config{Catalog: catalog, ISCSI: []string{"127.0.0.1:0"}, Reservations: reservations.New(meta, catalog)})
	succeed(t, err)
	t.Cleanup(func() { _, _ = f.Close(context.Background()), store.Close() }) // a test may have closed it
	return f
}

func (f *frontEnd) dial(ctx context.Context, address string) (net.Conn, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cut {
		return nil, errors.New("cut off")
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		f.conns = append(f.conns, conn)
	}
	return conn, err
}

func (f *frontEnd) cutOff(cut bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, conn := range f.conns {
		_ = conn.Close()
	}
	f.cut, f.conns = cut, nil
}

// host is an initiator whose LUN is ready.
type host struct{ *initiator.Session }

func (f *frontEnd) login(name string) host {
	s, err := initiator.Login(f.t.Context(), f.ISCSI()[0], initiator.Options{Initiator: "iqn.2000-01.test:" + name, Target: "iqn.2014-04.com.pstorage:v"})
	succeed(f.t, err)
	f.t.Cleanup(func() { _ = s.Close() })
	_, err = s.DoWhenReady(1, make([]byte, 6), nil, 0)
	succeed(f.t, err)
	return host{s}
}

func (h host) write(b byte) error {
	_, err := h.Do(1, initiator.Write16(0, 1), bytes.Repeat([]byte{b}, 512), 0)
	return err
}

func (h host) reserve() error {
	register, key := initiator.Reserve(initiator.RegisterAndIgnore, 0, 0, 1, false)
	_, err := h.Do(1, register, key, 0)
	if reserve, key := initiator.Reserve(initiator.ReserveDisk, initiator.WriteExclusive, 1, 0, false); err == nil {
		_, err = h.Do(1, reserve, key, 0)
	}
	return err
}

func wantConflict(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, initiator.ErrReserved) {
		t.Errorf("the write of another initiator: %v", err)
	}
}

func TestTheOnlyFrontEndOfASharedVolumeGrantsReservations(t *testing.T) {
	a, b := sharedFrontEnds(t)
	holder := a.login("holder")
	succeed(t, holder.reserve())
	wantConflict(t, a.login("near").write(1))
	wantConflict(t, b.login("far").write(1))
	succeed(t, holder.write(2))
	if err := holder.reserve(); !errors.Is(err, initiator.ErrStatus) {
		t.Errorf("a registration while two front ends serve the volume: %v", err)
	}
}

func TestAReserve6DoesNotOutlastTheVisitOfAnotherFrontEnd(t *testing.T) {
	a, b := sharedFrontEnds(t)
	holder, near := a.login("holder"), a.login("near")
	_, err := holder.Do(1, []byte{0x16, 0, 0, 0, 0, 0}, nil, 0)
	succeed(t, err)
	wantConflict(t, near.write(1))
	succeed(t, b.login("far").write(1))
	succeed(t, b.Close(t.Context()))
	succeed(t, near.write(1))
}

func TestAFrontEndThatWasCutOffEnforcesALaterReservation(t *testing.T) {
	for name, holderLeaves := range map[string]bool{"in a new session": false, "under its own lease": true} {
		t.Run(name, func(t *testing.T) {
			a, b := sharedFrontEnds(t)
			holder, far := a.login("holder"), b.login("far")
			succeed(t, far.write(1))
			b.cutOff(true)
			eventually.Succeeds(t, time.Minute, holder.reserve)
			_, err := far.Command(1, initiator.Write16(0, 1), make([]byte, 512), 0)
			succeed(t, err)
			if holderLeaves {
				succeed(t, a.Close(t.Context()))
			}
			b.cutOff(false)
			if answer, err := far.Receive(); err == nil && answer.Status() == 0 {
				t.Error("the waiting write has succeeded")
			}
			again := b.login("far")
			wantConflict(t, again.write(2))
			if data, err := again.Do(1, initiator.Read16(0, 1), nil, 512); err != nil || data[0] != 1 {
				t.Errorf("the data has changed: %v", err)
			}
		})
	}
}
