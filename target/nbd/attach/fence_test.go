package attach

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/itest/harness/effort"
	"pstorage/target/nbd"
)

func TestAFencedDeviceEnds(t *testing.T) {
	effort.Slow(t)
	fenced := func(context.Context) error { return ErrFenced }
	for name, c := range map[string]struct {
		refuse error
		verify func(context.Context) error
	}{
		"the host is detached":   {block.ErrDetached, nil},
		"the volume is deleted":  {block.ErrNotFound, fenced},
		"the volume is replaced": {nil, fenced},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.verify = c.verify
			m := b.start(2)
			b.kill()
			b.refuse = c.refuse
			b.serve()
			if err := <-m.done; !errors.Is(err, ErrFenced) {
				t.Errorf("Map returned %v", err)
			}
			m.done <- nil
			if up, err := b.kernel.Connected(0); up || err != nil {
				t.Errorf("the device is still connected: %v", err)
			}
			if all, err := b.List(); err != nil || len(all) != 0 {
				t.Error(all, err)
			}
		})
	}
}

// replace restarts the server with the volume that has an ID. 0 stands for an older server.
func (b *bench) replace(id byte) {
	b.t.Helper()
	b.kill()
	b.id = [16]byte{id}
	b.serve()
}

func TestADeviceNeverConnectsToAnotherVolumeOfTheSameName(t *testing.T) {
	for _, adopted := range []bool{false, true} {
		b := newBench(t)
		b.replace(1)
		k := begun(t, b)
		if adopted {
			k.conns.close()
			k = begun(t, b)
		}
		b.device = block.NewMemory(2 << 20)
		b.replace(2)
		if size, err := nbd.CurrentSize(t.Context(), k.want.Servers[0], k.device.Export); !k.suggestsFencing(err) {
			t.Errorf("adopted %v: CurrentSize = %d, %v", adopted, size, err)
		}
		if err := k.reconnectAll(t.Context()); !errors.Is(err, ErrFenced) || b.kernel.alive(0) != 0 {
			t.Errorf("adopted %v: %d connections, %v", adopted, b.kernel.alive(0), err)
		}
	}
}

func TestADeviceNeverConnectsToItsVolumeAfterARollback(t *testing.T) {
	for _, adopted := range []bool{false, true} {
		b := newBench(t)
		b.contents = 1
		b.replace(1)
		k := begun(t, b)
		if adopted {
			k.conns.close()
			k = begun(t, b)
		}
		b.contents = 2
		b.replace(1)
		if err := k.reconnectAll(t.Context()); !errors.Is(err, ErrFenced) || b.kernel.alive(0) != 0 {
			t.Errorf("adopted %v: %d connections, %v", adopted, b.kernel.alive(0), err)
		}
	}
}

func TestADeviceRemembersItsVolumeAcrossOlderServers(t *testing.T) {
	b := newBench(t)
	k := begun(t, b)
	for _, id := range []byte{1, 0, 1} {
		b.replace(id)
		if err := k.reconnectAll(t.Context()); err != nil || k.record.VolumeID != [16]byte{1} {
			t.Fatalf("server with ID %d: recorded %v, %v", id, k.record.VolumeID, err)
		}
	}
}

func TestADeviceFromAnOlderServerNeverTakesAnotherVolumesSize(t *testing.T) {
	b := newBench(t)
	k := begun(t, b)
	mapped := k.device.Export
	b.replace(1)
	if err := k.reconnectAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	k.newest.Store(nil) // as if it had adopted a device that needs no new connection
	b.device = block.NewMemory(2 << 20)
	b.replace(2)
	if size, err := k.currentSize(t.Context(), mapped); !k.suggestsFencing(err) {
		t.Errorf("currentSize = %d, %v", size, err)
	}
}

func TestANewDeviceForgetsTheVolumeOfAnOldRecord(t *testing.T) {
	b := newBench(t)
	b.replace(1)
	begun(t, b)
	b.replace(2)
	b.kernel.drop(0)
	if k := begun(t, b); k.found || k.record.VolumeID != [16]byte{2} {
		t.Errorf("found %v, recorded %v", k.found, k.record.VolumeID)
	}
}

func TestADeviceWaitsWhileItsAttachmentIsUnknown(t *testing.T) {
	b := newBench(t)
	var calls atomic.Int32
	b.verify = func(context.Context) error {
		if calls.Add(1) > 2 {
			return nil
		}
		if n := b.kernel.alive(0); n != 0 {
			t.Errorf("%d connections without approval", n)
		}
		return errors.New("no quorum")
	}
	b.start(1)
	b.kernel.lose(0, 0)
	b.until("a connection", func() bool { return calls.Load() > 2 && b.kernel.alive(0) == 1 })
}

func TestOneDetachedServerDoesNotFenceADevice(t *testing.T) {
	detached := fmt.Errorf("server 1: %w", nbd.ErrDetached)
	if AllServers(errors.Join(detached, nbd.ErrServer), nbd.ErrDetached) || AllServers(nil, nbd.ErrDetached) {
		t.Error("a device is fenced although another server may serve it")
	}
}
