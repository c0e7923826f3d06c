package top

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/clipperhouse/displaywidth"
	"pgregory.net/rapid"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// cluster is one with a dead host, in which so many clients write.
func cluster(servers, clients int) views.Status {
	s := &metapb.StatusReply{
		Cluster: "pcs1", Health: metapb.Condition_DEGRADED, LedSeconds: 187200, Files: 51, Chunks: 400,
		Healthy: 300, Degraded: 100, Size: 10 << 40, Clients: uint64(clients),
		Conditions: []*metapb.Condition{
			{Code: "chunk-server-offline", Severity: metapb.Condition_DEGRADED, Kind: "chunk server",
				Objects: []string{"1025", "1026"}, Count: 2, SinceUnix: time.Now().Unix() - 8000,
				What: "are offline", Summary: "Chunk servers 1025, 1026 are offline. The missing replicas are being rebuilt.",
				Advice: "Start the chunk servers, or remove permanently lost servers with rm-cs -f."}},
		Mds: []*metapb.Mds{{Id: 1, Leader: true, State: metapb.Mds_AVAIL, Address: "10.30.17.38:2510",
			Version: "0.2", Load: &metapb.MdsLoad{UptimeSeconds: 999999, Memory: 64 << 20, Cpu: .07, Commits: 42}},
			{Id: 2, State: metapb.Mds_AVAIL, Address: "10.30.45.12:2510", Version: "0.2", Load: &metapb.MdsLoad{UptimeSeconds: 99999, Memory: 50 << 20}}},
		Recovery:    &metapb.Recovery{Queued: 60, Rebuilding: 20, BytesPerSecond: 90 << 20, EtaSeconds: 80},
		Allocatable: &metapb.FileSpace{Available: 60 << 40, Capacity: 80 << 40}, Replication: &metapb.Replication{Norm: 3, Limit: 2, Most: 5},
		States: &metapb.ChunkStates{Healthy: 300, Replicating: 20, Urgent: 80},
		Io:     &metapb.IO{ReadBytes: 90 << 20, WriteBytes: 30 << 20, Reads: 9000, Writes: 3000, Flushes: 100, LatencyUs: 700, LatencyMaxUs: 21000},
		Rooms: []*metapb.Room{{Domain: "host", Available: 60 << 40, Capacity: 80 << 40},
			{Domain: "rack", Available: 40 << 40, Capacity: 60 << 40}, {Tier: new(uint32), Domain: "host", Available: 60 << 40, Capacity: 80 << 40}},
	}
	for i := range servers {
		c := &metapb.Server{Id: uint32(1025 + i), State: metapb.Server_ACTIVE, Machine: fmt.Sprint("host", i/2),
			Host: fmt.Sprintf("%016x", i/2), Address: fmt.Sprintf("10.30.17.%d:2600", i/2%250), Location: fmt.Sprintf("0.0.%d", i/2%3),
			SpaceTotal: 4 << 40, SpaceFree: 1 << 40, Replicas: 40, Version: "0.2",
			Activity: &metapb.Activity{Io: &metapb.IO{Reads: 10, LatencyUs: uint32(100 * i), LatencyMaxUs: 20000},
				Disk: &metapb.DiskLoad{Busy: float32(i%10) / 10, Queue: 1.5}, Unaligned: 3, Rewritten: 1}}
		if i < 2 {
			c.State, c.Activity = metapb.Server_OFFLINE, nil
		}
		s.Servers = append(s.Servers, c)
	}
	for i := range clients {
		io := &metapb.IO{WriteBytes: uint64(i) << 20, Writes: float32(i), LatencyUs: 900, LatencyMaxUs: 21000}
		s.InUse = append(s.InUse, &metapb.ActiveClient{Id: fmt.Sprintf("%08x-0000", i), Host: fmt.Sprint("node-", i),
			Leases: 2, Io: io, Volumes: []*metapb.ActiveVolume{{Path: fmt.Sprint("/vm", i), Io: io}, {Path: fmt.Sprint("/idle", i), Io: &metapb.IO{}}}})
	}
	for i, text := range []string{"Metadata server 1 is now the leader, at 10.30.17.38:2511",
		"Host host0 is down (chunk servers 1025, 1026; metadata server 3; targetd)"} {
		at := time.Date(2025, 12, 24, 3, i, 0, 0, time.Local).UnixMilli()
		s.Events = append(s.Events, &metapb.Event{Number: uint64(i + 1), TimeUnixMs: at, System: "MDS", Severity: metapb.Event_Severity(i), Message: text, Count: 1})
	}
	return views.NewStatus(s)
}

func shown(s views.Status, width, height int) Model {
	m := New(context.Background(), "pcs1", nil)
	at := time.Now()
	m.now = func() time.Time { return at }
	m.width, m.height, m.last, m.at = width, height, s, at
	return m
}

func press(m Model, keys ...string) Model {
	for _, k := range keys {
		next, _ := m.press(k)
		m = next.(Model)
	}
	return m
}

var codes = regexp.MustCompile("\x1b\\[[0-9;]*m")

// text returns the screen without colours.
func (m Model) text() string {
	var out strings.Builder
	for line := range strings.SplitSeq(codes.ReplaceAllString(m.View().Content, ""), "\n") {
		out.WriteString(strings.TrimRight(line, " ") + "\n")
	}
	return out.String()
}

func TestScreensAreAsBefore(t *testing.T) {
	small := cluster(8, 3)
	for name, m := range map[string]Model{
		"80":      shown(small, 80, 24),
		"120":     shown(small, 120, 40),
		"200":     shown(small, 200, 50),
		"details": press(shown(small, 100, 50), "V", "i"),
		"places":  press(shown(small, 80, 40), "w", "v"),
		"volumes": press(shown(small, 80, 30), "u"),
		"many":    press(shown(cluster(1000, 10000), 100, 40), "tab", "tab", "tab", "pgdown", ">", ">"),
		"events":  press(shown(small, 80, 24), "e"),
		"help":    press(shown(small, 80, 24), "?"),
	} {
		path, got := filepath.Join("testdata", name+".txt"), m.text()
		if *update {
			if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if want, err := os.ReadFile(path); err != nil || string(want) != got {
			t.Errorf("%s differs (go test -update rewrites it), %v. Now:\n%s", path, err, got)
		}
	}
}

// Whatever the size and the keys: the screen is never larger than the terminal.
func TestAScreenFitsTheTerminal(t *testing.T) {
	s := cluster(50, 70)
	rapid.Check(t, func(t *rapid.T) {
		m := shown(s, rapid.IntRange(10, 250).Draw(t, "width"), rapid.IntRange(3, 80).Draw(t, "height"))
		pressed := rapid.SliceOfN(rapid.SampledFrom([]string{"v", "V", "w", "i", "d", "u", "e", "?", "tab",
			"shift+tab", "up", "down", "pgup", "pgdown", "home", "end", "<", ">", "r", "esc"}), 0, 30).Draw(t, "keys")
		m = press(m, pressed...)
		if rapid.Bool().Draw(t, "trouble") {
			m.trouble = errors.New("nobody is there")
		}
		lines := strings.Split(codes.ReplaceAllString(m.View().Content, ""), "\n")
		if len(lines) > m.height {
			t.Fatalf("%d lines on a screen with %d", len(lines), m.height)
		}
		for _, l := range lines {
			if displaywidth.String(l) > m.width {
				t.Fatalf("wider than %d: %q", m.width, l)
			}
		}
	})
}

// While the metadata servers elect a leader, or are gone, the last picture stays, and says of when
// it is. With the next answer that is over.
func TestTheLastPictureStaysWhenNobodyAnswers(t *testing.T) {
	m := shown(cluster(3, 1), 80, 24)
	at := m.at
	later := func(d time.Duration) { m.now = func() time.Time { return at.Add(d) } }
	later(2 * time.Second)
	if strings.Contains(m.text(), "answered") {
		t.Errorf("after 2 s:\n%s", m.text())
	}
	later(9 * time.Second)
	if text := m.text(); !strings.HasPrefix(text, "No metadata server has responded for 9s; showing the status as of "+at.Format(time.TimeOnly)) ||
		!strings.Contains(text, "Cluster 'pcs1': degraded") {
		t.Errorf("after 9 s:\n%s", text)
	}
	next, cmd := m.Update(answer{err: errors.New("timeout"), at: at.Add(15 * time.Second)})
	if m = next.(Model); !strings.Contains(m.text(), "(timeout)") || cmd == nil {
		t.Errorf("after an error:\n%s", m.text())
	}
	next, cmd = m.Update(answer{status: cluster(2, 1), at: at.Add(20 * time.Second)})
	later(20 * time.Second)
	if m = next.(Model); strings.Contains(m.text(), "answered") || cmd == nil {
		t.Errorf("after an answer:\n%s", m.text())
	}
}

func TestNothingIsKnownAtFirst(t *testing.T) {
	m := New(t.Context(), "pcs1", nil)
	if text := m.text(); !strings.HasPrefix(text, "connecting to the metadata servers of pcs1") {
		t.Errorf("%s", text)
	}
	m.now = func() time.Time { return m.began.Add(time.Minute) }
	if text := m.text(); !strings.HasPrefix(text, "No metadata server has responded for 1m 0s") {
		t.Errorf("%s", text)
	}
}

func TestKeysReachTheModel(t *testing.T) {
	m := shown(cluster(3, 1), 80, 24)
	next, _ := m.Update(tea.KeyPressMsg{Code: 'V', Text: "V", ShiftedCode: 'V', Mod: tea.ModShift})
	if m = next.(Model); !m.detail {
		t.Error("V does nothing")
	}
	next, _ = m.Update(tea.KeyPressMsg{Code: 'v', Text: "v"})
	if m = next.(Model); !m.show.Tiers {
		t.Error("v does nothing")
	}
	if _, cmd := m.Update(tea.KeyPressMsg{Code: 'q', Text: "q"}); cmd == nil {
		t.Error("q does nothing")
	}
}

func TestSpaceAndIOStayOnASmallScreen(t *testing.T) {
	s := cluster(8, 3)
	s.Conditions = slices.Repeat(s.Conditions, 30)
	for _, m := range []Model{shown(s, 80, 24), press(shown(s, 80, 24), "V")} {
		if text := m.text(); !strings.Contains(text, "\nSpace: ") || !strings.Contains(text, "\nIO: ") || !strings.Contains(text, "more lines") {
			t.Errorf("with 30 problems:\n%s", text)
		}
	}
}
