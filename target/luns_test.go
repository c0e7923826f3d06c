package target

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
)

func TestLUNsAreTheVolumesOfTargetsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("/a", "/iscsi/", "/iscsi/t/", "/iscsi/t/1")
		v := newVolumes(c, c.open)
		luns := v.LUNs()
		for _, name := range []string{"a", "iscsi", "/iscsi/t/1", "iscsi//t/1", "iscsi/t/2", "iscsi/../a", "iscsi/t/../../a", ""} {
			if _, _, err := luns.Open(t.Context(), name); !errors.Is(err, block.ErrNotFound) {
				t.Errorf("%q: %v", name, err)
			}
		}
		d, info, err := luns.Open(t.Context(), "iscsi/t/1")
		if err != nil || info.Name != "iscsi/t/1" || info.Size != 1<<20 {
			t.Fatal(info, err)
		}
		if all, err := luns.List(t.Context()); len(all) > 0 || err != nil {
			t.Error(all, err)
		}
		d.Close()
		if err := v.Close(); err != nil {
			t.Error(err)
		}
	})
}

func TestReleasedVolumeIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("/iscsi/t/1")
		v := newVolumes(c, c.open)
		luns := v.LUNs()
		release := func() time.Duration {
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := luns.Release(ctx, "iscsi/t/1", false); err != nil {
				t.Error(err)
			}
			return time.Since(began)
		}
		open := func() block.Device {
			d, _, err := luns.Open(t.Context(), "iscsi/t/1")
			if err != nil {
				t.Fatal(err)
			}
			return d
		}
		release() // nothing is open
		first, second := open(), open()
		first.Close()
		if took := release(); took > 0 || c.devices[0].isClosed() {
			t.Errorf("release of a volume in use: after %v, closed %v", took, c.devices[0].isClosed())
		}
		second.Close()
		if took := release(); took >= idleTimeout || !c.devices[0].isClosed() {
			t.Errorf("release: after %v, closed %v", took, c.devices[0].isClosed())
		}
		open().Close()
		time.Sleep(idleTimeout - time.Millisecond)
		if c.devices[1].isClosed() {
			t.Error("a volume that was released once no longer lingers")
		}
		time.Sleep(2 * time.Millisecond) // it is closing
		if took := release(); took == 0 || !c.devices[1].isClosed() {
			t.Errorf("release of a volume that is closing: after %v, closed %v", took, c.devices[1].isClosed())
		}
		if err := v.Close(); err != nil {
			t.Error(err)
		}
	})
}

func TestAVolumeInUseIsClosedByForceAndOpenedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("/iscsi/t/1")
		v := newVolumes(c, c.open)
		luns := v.LUNs()
		old, _, err := luns.Open(t.Context(), "iscsi/t/1")
		if err != nil {
			t.Fatal(err)
		}
		if err := luns.Release(t.Context(), "iscsi/t/1", true); err != nil || !c.devices[0].isClosed() {
			t.Errorf("released: %v, closed %v", err, c.devices[0].isClosed())
		}
		next, _, err := luns.Open(t.Context(), "iscsi/t/1")
		if err != nil || c.opened() != 2 {
			t.Fatal(c.opened(), err)
		}
		old.Close()
		time.Sleep(time.Hour)
		if c.devices[1].isClosed() {
			t.Error("the end of an old use has closed the volume")
		}
		next.Close()
		if err := v.Close(); err != nil {
			t.Error(err)
		}
	})
}

func TestAVolumeThatIsALUNIsServedOnlyAsThat(t *testing.T) {
	c, exports := newChosen()
	defer exports.Volumes.Close()
	c.files["/a"].Target = "iqn.t"
	d, _, err := exports.Volumes.LUNs().Open(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for _, catalog := range []block.Catalog{exports, openVolumes{topLevel: topLevel{exports.Volumes}}} {
		_, _, opened := catalog.Open(t.Context(), "a")
		_, found := block.Lookup(t.Context(), catalog, "a")
		all, err := catalog.List(t.Context())
		if !errors.Is(opened, block.ErrNotFound) || !errors.Is(found, block.ErrNotFound) || err != nil || all[0].Name != "b" {
			t.Errorf("%T: opened: %v, found: %v, listed: %v, %v", catalog, opened, found, all, err)
		}
	}
}

// A relayed command can still be using a volume when its host hands the target over.
func TestAVolumeReleasedInUseClosesWithItsLastUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("/iscsi/t/1")
		v := newVolumes(c, c.open)
		defer v.Close()
		d, _, err := v.LUNs().Open(t.Context(), "iscsi/t/1")
		if err != nil {
			t.Fatal(err)
		}
		err = errors.Join(v.LUNs().Release(t.Context(), "iscsi/t/1", false), d.Close())
		if time.Sleep(idleTimeout / 2); err != nil || !c.devices[0].isClosed() {
			t.Errorf("closed %v: %v", c.devices[0].isClosed(), err)
		}
	})
}

func TestAVolumeThatOpensAtTheDeadlineStaysOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("/iscsi/t/1")
		c.slow, c.electing = openTimeout-time.Millisecond, time.Second
		v := newVolumes(c, c.open)
		defer v.Close()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		if err := v.LUNs().warm(ctx, "iscsi/t/1"); err != nil {
			t.Error(err)
		}
	})
}

func TestALUNStaysOpenWhileTheOthersOfItsTargetOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("/iscsi/t/1")
		v := newVolumes(c, c.open)
		defer v.Close()
		ctx, cancel := context.WithTimeout(t.Context(), openTimeout)
		defer cancel()
		if err := v.LUNs().warm(ctx, "iscsi/t/1"); err != nil {
			t.Fatal(err)
		}
		for _, closed := range []bool{false, true} {
			if time.Sleep(openTimeout); c.devices[0].isClosed() != closed {
				t.Errorf("closed %v, want %v", !closed, closed)
			}
		}
	})
}
