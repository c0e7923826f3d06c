package print

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

var update = flag.Bool("update", false, "rewrite the golden files")

func golden(t *testing.T, name string, got []byte) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s differs from what is printed now (go test -update rewrites it).\ngot:\n%s\nwant:\n%s", path, got, want)
	}
}

func files() []*metapb.FileInfo {
	effective := &metapb.Attributes{ReplicasNorm: 3, ReplicasMin: 2, FailureDomain: "host", ChunkSize: 64 << 20, Tier: 1}
	return []*metapb.FileInfo{
		{Path: "/archive", Directory: true, Own: &metapb.Attributes{ReplicasNorm: 2, ReplicasMin: 1}, Effective: &metapb.Attributes{ReplicasNorm: 2, ReplicasMin: 1}},
		{Path: "/demo", Id: 1, Size: 10 << 30, Effective: effective, Epoch: 4, Holder: "a-client",
			HolderHost: "node-1", Chunks: 38, CreatedUnix: 1700000000, VerifiedUnix: 1700000000, Losses: 2},
		{Path: "/a-rather-long-name", Id: 2, Size: 1536 << 30, Effective: effective, Clean: true, Chunks: 1200, DegradedChunks: 3},
		{Path: "/hurt", Id: 3, Size: 512, Effective: effective, Chunks: 1, UnwritableChunks: 1, DegradedChunks: 1, Conditions: []*metapb.Condition{
			{Code: "chunks-blocked", Severity: metapb.Condition_BLOCKED, Kind: "volume", Objects: []string{"hurt"},
				Count: 1, What: "has chunks with fewer than 2 replicas", SinceUnix: 1700000000}}},
		{Path: "/gone", Id: 4, Size: 512, Effective: effective, Chunks: 1, LostChunks: 1},
	}
}

func status() *metapb.StatusReply {
	busy := &metapb.IO{ReadBytes: 90 << 20, WriteBytes: 30 << 20, Reads: 9000, Writes: 3000, Flushes: 100, LatencyUs: 700, LatencyMaxUs: 21000}
	return &metapb.StatusReply{
		Networks: []*metapb.Network{{Name: "back", Prefixes: []string{"10.30.17.0/24"}, Addresses: []string{"10.30.17.38:2510"}},
			{Name: "10.40.0.0/16", Prefixes: []string{"10.40.0.0/16"}}, {Addresses: []string{"10.0.0.7:3260"}}},
		Cluster: "pcs1", Protection: &metapb.Protection{Mode: views.ModeClosed, Crc: true},
		Strangers: []string{"10.30.17.41", "10.30.17.42"}, Waiting: 12, WaitingFiles: 2, ClusterId: []byte{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16},
		Mds: []*metapb.Mds{
			{Id: 1, Address: "10.30.17.38:2510", ClientAddress: "10.30.17.38:2511", Leader: true, Version: "0.1", State: metapb.Mds_AVAIL,
				Load: &metapb.MdsLoad{UptimeSeconds: 17*86400 + 6*3600, Memory: 64 << 20, LogTime: 0.0123, Commits: 41.6, Cpu: 0.071}},
			{Id: 2, Address: "10.30.45.12:2510", ClientAddress: "10.30.45.12:2511", Version: "0.1", State: metapb.Mds_AVAIL,
				Load: &metapb.MdsLoad{UptimeSeconds: 3*3600 + 120, Memory: 50 << 20}},
			{Id: 4, Address: "10.30.10.15:2510", State: metapb.Mds_JOINING, Behind: 40, Version: "0.1", Load: &metapb.MdsLoad{UptimeSeconds: 7}},
			{Id: 5, Address: "10.30.10.16:2510", State: metapb.Mds_UNAVAIL, Version: "0.1"},
		},
		Servers: []*metapb.Server{
			{Id: 1025, Address: "127.0.0.1:40001", Host: "h1", State: metapb.Server_ACTIVE, SpaceTotal: 105 << 30,
				SpaceFree: 88 << 30, SpaceUsed: 17 << 30, Replicas: 40,
				Scrubbing:   &metapb.Scrubbing{Replicas: 12, Bytes: 768 << 20, Bad: 1, OldestUnix: 1700000000, Never: 3},
				JournalSize: 2 << 30, JournalUsed: 5 << 20, Machine: "node-1",
				Activity: &metapb.Activity{Io: busy, Disk: &metapb.DiskLoad{Busy: .35, Queue: 1.5, ReadUs: 4000, WriteUs: 9000}, Unaligned: 3, Rewritten: 1}},
			{Id: 1026, Address: "127.0.0.1:40002", Host: "h2", State: metapb.Server_OFFLINE, SpaceTotal: 1700 << 30,
				SpaceFree: 99 << 30, SpaceUsed: 1 << 30, Replicas: 7, Unverified: 2, Errors: 1, DiskErrors: 4},
			{Id: 1027, Address: "127.0.0.1:40003", Host: "h3", State: metapb.Server_ACTIVE, Releasing: true, Members: 12, Replicas: 12, Tier: 2, Location: "0.1.2",
				SpaceTotal: 105 << 30, SpaceFree: 88 << 30, PulledBytes: 3 << 20},
			{Id: 1028, Host: "h4", State: metapb.Server_DROPPED},
			{Id: 1029, Host: "h5", State: metapb.Server_DROPPED, Members: 1},
		},
		Files: 51, Chunks: 38, Healthy: 30, Degraded: 8, Size: 10 << 30, Clients: 1,
		Recovery:  &metapb.Recovery{Queued: 8, Rebuilding: 3, Moving: 1, Releasing: 12, BytesPerSecond: 12 << 20, EtaSeconds: 130, MovedBytes: 5 << 30, Rebuilt: 80},
		Scrubbing: &metapb.Scrubbing{Replicas: 12, Bytes: 768 << 20, Bad: 1, OldestUnix: 1700000000, Never: 3}, Repaired: 1, Losses: 2,
		Config:      map[string]string{"mds.alloc.fill_margin": "5"},
		Allocatable: &metapb.FileSpace{Available: 80 << 30, Capacity: 100 << 30}, Replication: &metapb.Replication{Norm: 3, Limit: 2, Most: 3}, LedSeconds: 187200,
		States: &metapb.ChunkStates{Healthy: 30, Replicating: 3, Urgent: 5}, Io: busy,
		InUse: []*metapb.ActiveClient{{Id: "0a0b0c0d-0000", Host: "node-1", Leases: 2, Io: busy,
			Volumes: []*metapb.ActiveVolume{{Path: "/db", Io: busy}, {Path: "/logs", Io: &metapb.IO{}}}},
			{Id: "01020304-0000", Host: "old", Leases: 1, Volumes: []*metapb.ActiveVolume{{Path: "/web"}}}},
		Rooms: []*metapb.Room{{Domain: "host", Available: 80 << 30, Capacity: 100 << 30},
			{Tier: new(uint32), Domain: "host", Available: 60 << 30, Capacity: 80 << 30}},
		Health: metapb.Condition_BLOCKED, Conditions: []*metapb.Condition{
			{Code: "no-room", Severity: metapb.Condition_BLOCKED, Kind: "volume", Objects: []string{"db", "logs"},
				Count: 2, What: "have writes that are waiting for free space", Cause: 2,
				Summary: "Volumes db, logs have writes that are waiting for free space.", Advice: "Add chunk servers.", SinceUnix: 1700000000},
			{Code: "chunk-server-offline", Severity: metapb.Condition_DEGRADED, Kind: "chunk server",
				Objects: []string{"1026"}, Count: 1, What: "is offline",
				Summary: "Chunk server 1026 is offline.", Advice: "Start the chunk server.", SinceUnix: 1699990000},
			{Code: "room-scarce", Severity: metapb.Condition_WARNING, Count: 1, What: "the cluster is low on space", SinceUnix: 1700000100},
		},
	}
}

func summaryOf(s views.Status) string {
	var text strings.Builder
	for _, l := range slices.Concat(Summary(s, true)) {
		text.WriteString(l.Text + "\n")
	}
	return text.String()
}

func TestPrintedFormIsStable(t *testing.T) {
	now = func() time.Time { return time.Unix(1700000130, 0) }
	defer func() { now = time.Now }()
	for name, write := range map[string]func(*bytes.Buffer) error{
		"mds.txt":      func(b *bytes.Buffer) error { return MDSTable(b, views.NewMDS(status())) },
		"mds.json":     func(b *bytes.Buffer) error { return JSON(b, views.NewMDS(status())) },
		"volumes.txt":  func(b *bytes.Buffer) error { return VolumeTable(b, volumes()) },
		"volumes.json": func(b *bytes.Buffer) error { return JSON(b, volumes()) },
		"attr.txt":     func(b *bytes.Buffer) error { return VolumeAttributes(b, views.NewVolume(files()[1])) },
		"attr-dir.txt": func(b *bytes.Buffer) error { return VolumeAttributes(b, views.NewVolume(files()[0])) },
		"status.txt":   func(b *bytes.Buffer) error { return StatusText(b, views.NewStatus(status()), Screen{Width: 100}) },
		"status.json":  func(b *bytes.Buffer) error { return JSON(b, views.NewStatus(status())) },
		"stopped.txt": func(b *bytes.Buffer) error {
			return StatusText(b, views.NewStatus(&metapb.StatusReply{Cluster: "pcs1", Recovery: &metapb.Recovery{Stopped: true, Queued: 4}}), Screen{Width: 100})
		},
		"recovered.txt": func(b *bytes.Buffer) error {
			return StatusText(b, views.NewStatus(&metapb.StatusReply{Cluster: "pcs1", Verifying: true, Unheard: []uint32{1026, 1027}}), Screen{Width: 100})
		},
		"empty.txt": func(b *bytes.Buffer) error {
			return StatusText(b, views.NewStatus(&metapb.StatusReply{Cluster: "new"}), Screen{Width: 100})
		},
		"empty.json": func(b *bytes.Buffer) error { return JSON(b, []views.Volume(nil)) },
	} {
		var b bytes.Buffer
		if err := write(&b); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		golden(t, name, b.Bytes())
	}
}

func TestAnEmptyListIsAListInJSON(t *testing.T) {
	var b bytes.Buffer
	if err := JSON(&b, []views.Usage(nil)); err != nil || b.String() != "[]\n" {
		t.Errorf("%q, %v", b.String(), err)
	}
}

func TestHealthIsTheWorstThatIsTheCase(t *testing.T) {
	for want, s := range map[string]*metapb.StatusReply{
		"healthy":  {Chunks: 3, Healthy: 3},
		"degraded": {Chunks: 3, Healthy: 2, Degraded: 1},
		"blocked":  {Chunks: 3, Degraded: 2, Unwritable: 1},
		"failure":  {Chunks: 3, Degraded: 1, Unwritable: 1, Lost: 1},
	} {
		if got := views.NewStatus(s).Health; got != want {
			t.Errorf("health of %v is %q, want %q", s, got, want)
		}
	}
}

func TestSpaceIsMarkedBeforeThereIsNone(t *testing.T) {
	for free, want := range map[uint64]string{200: "Space: [OK]", 100: "Space: [!]", 0: "Space: [!]"} {
		if text := summaryOf(views.Status{Space: views.Space{Total: 1000, Free: free}}); !strings.Contains(text, want) {
			t.Errorf("%d of 1000 free: want %s in\n%s", free, want, text)
		}
	}
}

func TestTheOutlookOfSpaceIsShown(t *testing.T) {
	s := status()
	s.Growth = &metapb.Growth{BytesPerDay: 20 << 30, FullInSeconds: 4 * 86400}
	s.RebuildSpace = &metapb.RebuildSpace{Domain: "host", Name: "b3", Needed: 90 << 30, Shortfall: 10 << 30}
	got := summaryOf(views.NewStatus(s))
	for _, want := range []string{"Growth: 20GiB per day, full in about 4 days", "Rebuild: 10GiB of the 90GiB on host b3 would not fit elsewhere"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in:\n%s", want, got)
		}
	}
}

func TestAFileSystemWithSeveralServersCountsOnce(t *testing.T) {
	s := views.NewStatus(&metapb.StatusReply{Servers: []*metapb.Server{
		{SpaceTotal: 100, SpaceFree: 60, SpaceUsed: 10, FileSystem: 7}, {SpaceTotal: 100, SpaceFree: 60, SpaceUsed: 20, FileSystem: 7},
		// of a version that does not report the file system
		{SpaceTotal: 50, SpaceFree: 40, FileSystem: 8}, {SpaceTotal: 1, SpaceFree: 1}, {SpaceTotal: 1, SpaceFree: 1},
	}})
	if want := (views.Space{Total: 152, Free: 102, Used: 30}); s.Space != want {
		t.Errorf("%+v, want %+v", s.Space, want)
	}
}

// Monitoring looks at this word.
func TestAClusterIsNotHealthyWhileWritesWaitOrAMetadataServerIsAway(t *testing.T) {
	for want, s := range map[string]*metapb.StatusReply{
		"blocked":  {Chunks: 3, Healthy: 3, Waiting: 1, WaitingFiles: 1},
		"degraded": {Chunks: 3, Healthy: 3, Mds: []*metapb.Mds{{Id: 1, State: metapb.Mds_AVAIL}, {Id: 2, State: metapb.Mds_UNAVAIL}}},
		"healthy":  {Chunks: 3, Healthy: 3, Mds: []*metapb.Mds{{Id: 1, State: metapb.Mds_AVAIL}, {Id: 2, State: metapb.Mds_JOINING}}},
	} {
		if got := views.NewStatus(s).Health; got != want {
			t.Errorf("health of %v is %q, want %q", s, got, want)
		}
	}
}

func TestServersThatWereDroppedAreNotMissed(t *testing.T) {
	for want, s := range map[string]*metapb.StatusReply{
		"healthy":  {Servers: []*metapb.Server{{State: metapb.Server_ACTIVE, Releasing: true}, {State: metapb.Server_DROPPED}}},
		"degraded": {Servers: []*metapb.Server{{State: metapb.Server_INACTIVE, Releasing: true}}},
		"failure":  {Recovery: &metapb.Recovery{Stopped: true}},
	} {
		if got := views.NewStatus(s).Health; got != want {
			t.Errorf("health of %v is %q, want %q", s, got, want)
		}
	}
}

func TestAServerWhoseDiskFailsIsMissed(t *testing.T) {
	s := views.NewStatus(&metapb.StatusReply{Servers: []*metapb.Server{{State: metapb.Server_ACTIVE}, {State: metapb.Server_ACTIVE, Failing: true}}})
	if text := summaryOf(s); s.Health != "degraded" || s.CS[1].Status != "failing" ||
		!strings.Contains(text, "1 of 2 (1 avail, 0 inactive, 0 offline, 0 releasing, 1 failing)") {
		t.Errorf("%s, %s\n%s", s.Health, s.CS[1].Status, text)
	}
}

func TestHealthIsWhatTheMetadataServersSay(t *testing.T) {
	for want, s := range map[string]*metapb.StatusReply{
		"unknown": {Health: metapb.Condition_UNKNOWN, Chunks: 3, Healthy: 3},
		"blocked": {Health: metapb.Condition_BLOCKED, Chunks: 3, Healthy: 3},
		"healthy": {Health: metapb.Condition_WARNING, Chunks: 3, Healthy: 3}, // no request waits, and no replica is missing
	} {
		if got := views.NewStatus(s).Health; got != want {
			t.Errorf("health of %v is %q, want %q", s, got, want)
		}
	}
}

func TestChunksAreNotCalledGoodWhileTheHealthIsUnknown(t *testing.T) {
	if text := summaryOf(views.NewStatus(&metapb.StatusReply{Health: metapb.Condition_UNKNOWN, Chunks: 3, Healthy: 3})); !strings.Contains(text, "Chunks: [!]") {
		t.Error(text)
	}
}

// Each chunk counts once, in its gravest state. No chunk counts as good that is not.
func TestSharesOfChunksDoNotOverlap(t *testing.T) {
	text := summaryOf(views.NewStatus(&metapb.StatusReply{Chunks: 10, Healthy: 2, Degraded: 8, Unwritable: 5, Lost: 1}))
	if want := "Chunks: [!] 2 (20%) healthy, 3 (30%) degraded, 4 (40%) blocked, 1 (10%) offline"; !strings.Contains(text, want) {
		t.Errorf("want %q in\n%s", want, text)
	}
	if text = summaryOf(views.NewStatus(&metapb.StatusReply{Chunks: 4, Healthy: 1, Degraded: 3})); !strings.Contains(text, "Chunks: [!]") {
		t.Errorf("three of four are degraded, and that is called good:\n%s", text)
	}
}

func TestChunksWithUnreadableBlocksAreNotOK(t *testing.T) {
	for code, want := range map[string]string{"blocks-lost": "[!]", "shards-unavailable": "[!]", "packing-stalled": "[OK]"} {
		text := summaryOf(views.NewStatus(&metapb.StatusReply{Chunks: 1, Healthy: 1, Conditions: []*metapb.Condition{{Code: code}}}))
		if !strings.Contains(text, "Chunks: "+want) {
			t.Errorf("%s: want %s in\n%s", code, want, text)
		}
	}
}

func TestAServerIsShownToReplayItsJournal(t *testing.T) {
	for _, c := range []struct {
		replay *metapb.Replay
		want   string
	}{
		{nil, "inactive"}, {&metapb.Replay{}, "replaying"}, {&metapb.Replay{Done: 3 << 30, Total: 12 << 30},
			"replaying 25% of 12GiB"}, {&metapb.Replay{Done: 5, Total: 4}, "replaying 100% of 4B"},
	} {
		if got := views.NewCS(&metapb.Server{State: metapb.Server_INACTIVE, Replay: c.replay}); got.State() != c.want || got.Status != "inactive" {
			t.Errorf("%v: shown as %s, %s", c.replay, got.State(), got.Status)
		}
	}
}

func volumes() (all []views.Volume) {
	for _, f := range files() {
		all = append(all, views.NewVolume(f))
	}
	return all
}
