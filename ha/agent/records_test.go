package agent

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/damagetest"
	"pstorage/meta/hapb"
)

// leftBehind returns the records of a daemon that was killed while it served "one:disk,b".
func leftBehind(t *testing.T) Directory {
	before, after := Directory(t.TempDir()), t.TempDir()
	l := newAgentIn(t, before)
	l.order(serve, 0, "one:disk,b")
	l.expect(time.Second, "disk:start b:start", "one=SERVING")
	if err := os.CopyFS(after, os.DirFS(string(before))); err != nil {
		t.Fatal(err)
	}
	return Directory(after)
}

// R17left, R16disk.
func TestARestartedDaemonKnowsWhatWasLeft(t *testing.T) {
	for name, c := range map[string]struct {
		order          func(*fakeLeader)
		events, states string
		records        int
	}{
		"it is still this node's": {func(l *fakeLeader) { l.order(serve, 0, "one:disk,b") }, "disk:start b:start", "one=SERVING", 1},
		"it is elsewhere":         {func(l *fakeLeader) { l.order(serve, 0) }, "disk:abort b:force disk:force", "", 0},
		"it is to go elsewhere": {func(l *fakeLeader) { l.order(handOver, time.Second, "one:disk,b") },
			"disk:start b:start b:quiesce disk:quiesce b:stop disk:stop", "one=STOPPED", 0},
		"it was elsewhere": {func(l *fakeLeader) { l.set(func() { l.moves = 2 }); l.order(serve, 0, "one:disk,b") },
			"disk:abort b:force disk:force disk:start b:start", "one=SERVING", 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				records := leftBehind(t)
				l := newAgentIn(t, records)
				l.expect(time.Second, "", "one=STARTING")
				c.order(l)
				l.expect(time.Second, c.events, c.states)
				if left, err := records.Load(); err != nil || len(left) != c.records {
					t.Errorf("on record: %v, %v", left, err)
				}
			})
		})
	}
}

// R16disk: the node is cut off, another one serves and dies, and the resource comes back.
func TestPartsDoNotGoOnAfterAnotherNodeHadTheirResource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newAgent(t)
		l.order(serve, 0, "one:disk,b")
		l.expect(time.Second, "disk:start b:start", "one=SERVING")
		l.set(func() { l.mute, l.moves = true, 2 })
		last := l.lease.Until().String()
		l.expect(time.Minute, "b:suspend@"+last+" disk:suspend@"+last, "one=SERVING")
		l.set(func() { l.mute = false })
		l.order(serve, 0, "one:disk,b")
		l.expect(5*time.Second, "disk:abort b:force disk:force disk:start b:start", "one=SERVING")
	})
}

func TestNothingStartsThatCannotBeRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newAgentIn(t, Directory(filepath.Join(os.DevNull, "ha")))
		l.order(serve, 0, "one:a")
		l.expect(time.Second, "", "one=FAILED(cannot record the resource on this host: mkdir /dev/null: not a directory)")
	})
}

// recordOfOne is a record as the first version with records has written it.
const recordOfOne = "\x0a\x0a\x0a\x03one\x12\x03\x3a\x01a\x10\x07"

func TestADamagedRecordHidesNoOther(t *testing.T) {
	f := Directory(t.TempDir())
	for name, data := range map[string]string{"one": recordOfOne, "two": recordOfOne[:5], "three": ""} {
		if err := os.WriteFile(f.path(name), []byte(data), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	all, err := f.Load()
	if err == nil || !strings.Contains(err.Error(), f.path("two")) || !strings.Contains(err.Error(), f.path("three")) {
		t.Errorf("error: %v", err)
	}
	if len(all) != 1 || all[0].Generation != 7 || all[0].Action != hapb.Order_SERVE || all[0].Resource.Parts[0].GetScript() != "a" {
		t.Errorf("records: %v", all)
	}
}

func TestNoDamageOfARecordGoesUnnoticed(t *testing.T) {
	f, order, asOlderVersion := Directory(t.TempDir()), &hapb.Order{}, &hapb.Order{}
	if err := errors.Join(proto.Unmarshal([]byte(recordOfOne), order), f.Save(order)); err != nil {
		t.Fatal(err)
	}
	record, err := os.ReadFile(f.path("one"))
	if err := errors.Join(err, proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(record, asOlderVersion)); err != nil {
		t.Fatal(err)
	}
	if all, err := f.Load(); err != nil || len(all) != 1 || !proto.Equal(all[0], order) || !proto.Equal(asOlderVersion, order) {
		t.Fatalf("%v, %v; an older version reads %v", all, err, asOlderVersion)
	}
	damagetest.Sweep(t, f.path("one"), "records.go", 500, func(damage string) {
		if all, err := f.Load(); err == nil || len(all) != 0 {
			t.Errorf("after %s: %v, %v", damage, all, err)
		}
	})
}
