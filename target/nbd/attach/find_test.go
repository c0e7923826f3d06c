package attach

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// newOldBench returns a host whose kernel does not tell what a device maps.
func newOldBench(t *testing.T) *bench {
	b := newBench(t)
	b.kernel.old, b.NoBackendName = true, true
	return b
}

// orphan leaves a disk without its supervisor.
func (b *bench) orphan() {
	b.t.Helper()
	first := b.start(2)
	first.end()
	if err := <-first.done; err != nil {
		b.t.Fatal(err)
	}
	first.done <- nil
}

func (b *bench) mapAgain() error {
	return b.Map(b.t.Context(), Mapping{Volume: "v", Servers: []string{"unix:" + b.path}, Log: testLog(b.t)}, func(Record) { b.t.Error("mapped") })
}

func TestANewKeeperFindsTheDeviceOfAnOldKernel(t *testing.T) {
	b := newOldBench(t)
	b.orphan()
	b.kernel.lose(0, 0)
	if second := b.start(2); second.Index != 0 || len(b.kernel.devices) != 1 {
		t.Errorf("%+v", second.Record)
	}
	b.until("two connections", func() bool { return b.kernel.alive(0) == 2 })
	if all, err := b.List(); err != nil || len(all) != 1 {
		t.Errorf("%+v %v", all, err)
	}
}

func TestADeviceThatAnotherHasByNowIsLeftAlone(t *testing.T) {
	b := newOldBench(t)
	b.orphan()
	// or its inode might be used again, which sysfs does not do
	if err := os.Rename(filepath.Join(b.Sysfs, "nbd0", "pid"), filepath.Join(t.TempDir(), "pid")); err != nil {
		t.Fatal(err)
	}
	b.kernel.drop(0)
	if _, err := b.kernel.Connect(Device{Backend: "another's"}, nil); err != nil {
		t.Fatal(err)
	}
	if all, err := b.List(); err != nil || len(all) != 0 {
		t.Errorf("%+v %v", all, err)
	}
	if m := b.start(1); m.Index != 1 {
		t.Errorf("%+v", m.Record)
	}
}

// A device that an earlier version has mapped cannot be told from another one that has its number
// now. Mapping the volume again would take that device's connections away.
func TestADeviceThatCannotBeKnownIsNotTakenFromItsUser(t *testing.T) {
	b := newOldBench(t)
	b.orphan()
	text, err := os.ReadFile(b.recordPath("v"))
	var r map[string]any
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	delete(r, "instance")
	if err == nil {
		text, err = json.Marshal(r)
	}
	if err == nil {
		err = os.WriteFile(b.recordPath("v"), text, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := b.mapAgain(); !errors.Is(err, ErrUnknown) || !strings.Contains(err.Error(), "nbd-client -d "+b.devicePath(0)) {
		t.Error(err)
	}
	if n := b.kernel.alive(0); n != 2 {
		t.Errorf("%d connections are left", n)
	}
}
