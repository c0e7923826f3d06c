package attach

import (
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
)

func (b *bench) recordedSessions() []string {
	all, err := b.List()
	if err != nil || len(all) != 1 {
		return nil
	}
	return all[0].Sessions
}

func TestADeviceReconnectsWhileItsRecordCannotBeWritten(t *testing.T) {
	b := newBench(t)
	first := b.start(1)
	inTheWay := b.recordPath("v")
	obstruct(t, inTheWay)
	b.kernel.lose(0, 0)
	b.until("a connection", func() bool { return b.kernel.alive(0) == 1 })
	if err := os.Remove(inTheWay); err != nil {
		t.Fatal(err)
	}
	b.until("the new connection is recorded", func() bool {
		now := b.recordedSessions()
		return len(now) > 0 && !slices.Equal(now, first.Sessions)
	})
}

// obstruct makes files unreadable and unwritable.
func obstruct(t *testing.T, paths ...string) {
	t.Helper()
	for _, path := range paths {
		if err := errors.Join(os.Remove(path), os.Mkdir(path, 0o755)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestASuccessorReplacesConnectionsThatTheRecordLacks(t *testing.T) {
	b := newBench(t)
	k := begun(t, b)
	obstruct(t, b.recordPath("v"))
	b.kernel.lose(0, 1)
	if err := k.reconnectAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	newest := k.newest.Load().id
	k.conns.close()
	if ended := begun(t, b).conns.ended(); !slices.Contains(ended, newest) {
		t.Errorf("the successor replaces %x, but not %x", ended, newest)
	}
}

func TestAConnectionThatCannotBeRecordedIsClosed(t *testing.T) {
	b := newBench(t)
	k := begun(t, b)
	b.kernel.lose(0, 1)
	obstruct(t, b.recordPath("v"), b.sparePath("v"))
	for range 3 {
		if err := k.reconnect(t.Context()); !errors.Is(err, errUnrecorded) || b.kernel.alive(0) != 1 {
			t.Fatal("a connection without a record:", b.kernel.alive(0), err)
		}
	}
	if n := len(k.conns.live); n != 1 {
		t.Errorf("%d connections are open, and the kernel has one", n)
	}
	if err := os.Remove(b.sparePath("v")); err != nil {
		t.Fatal(err)
	}
	if err := k.reconnectAll(t.Context()); err != nil || b.kernel.alive(0) != 2 {
		t.Error(b.kernel.alive(0), err)
	}
}

func TestASupervisorRestoresItsMissingDirectory(t *testing.T) {
	b := newBench(t)
	b.start(1)
	if err := os.RemoveAll(b.Folder); err != nil {
		t.Fatal(err)
	}
	b.kernel.lose(0, 0)
	b.until("a recorded connection", func() bool { return b.kernel.alive(0) == 1 && len(b.recordedSessions()) > 0 })
	if !b.supervised("v") {
		t.Error("the device seems to have no supervisor")
	}
}

func TestARecordIsOverwrittenInPlace(t *testing.T) {
	path := t.TempDir() + "/v.json"
	if err := os.WriteFile(path, []byte(`{"volume": "first"}`), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ write, want string }{{"a longer one", "a longer one"}, {"v", "v"}, {strings.Repeat("x", recordPage), "v"}} {
		err := overwrite(path, []byte(`{"volume": "`+c.write+`"}`))
		text, _ := os.ReadFile(path)
		var r Record
		if json.Unmarshal(text, &r) != nil || r.Volume != c.want || (err == nil) != (c.write == c.want) {
			t.Errorf("the record is %q (%v), want the volume %q", text, err, c.want)
		}
	}
}

func TestADeviceWithOnlyItsSpareRecordReconnectsOnlyToItsData(t *testing.T) {
	for _, c := range []struct {
		id       byte
		contents uint64
		want     error
	}{{1, 1, nil}, {2, 1, ErrFenced}, {1, 2, ErrFenced}} {
		b := newBench(t)
		b.contents = 1
		b.replace(1)
		begun(t, b).conns.close()
		obstruct(t, b.recordPath("v"))
		k := begun(t, b)
		b.contents = c.contents
		b.replace(c.id)
		if err := k.reconnectAll(t.Context()); !errors.Is(err, c.want) || (b.kernel.alive(0) == 2) != (c.want == nil) {
			t.Errorf("%+v: %d connections, %v", c, b.kernel.alive(0), err)
		}
	}
}
