package view

import (
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/meta/metapb"
)

var clock = Clock{time.Date(2026, 5, 4, 14, 5, 0, 0, time.FixedZone("", 2*3600))}

func expect(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestUnitsAndTimesAreAsPeopleWriteThem(t *testing.T) {
	expect(t, strings.Join([]string{Bytes(0), Bytes(3 << 39), Count(1, "replica"), Count(1234567, "replica"),
		Latency(0.00031), Latency(1.5), english.LongDuration(time.Second), english.LongDuration(12 * time.Minute),
		english.LongDuration(100 * time.Hour),
		clock.When(clock.Now.UTC()), clock.When(clock.Now.Add(-15 * time.Hour)), clock.When(clock.Now.AddDate(-1, 0, 0))}, "|"),
		"0 B|1.5 TiB|1 replica|1,234,567 replicas|0.31 ms|1,500 ms|1 second|12 minutes|4 days|14:05|yesterday, 23:05|May 4, 2025, 14:05")
}

func TestTheHeadlineSaysWhatItMeansAndWhy(t *testing.T) {
	servers := []views.CS{{ID: 1025, Host: "b1", Status: "active"}, {ID: 1027, Host: "b3", Status: "active"}}
	down := views.Condition{Condition: "chunk-server-down", Severity: "degraded", Summary: "It is down."}
	const replicated = "All 2 chunk servers are up, and all data is fully replicated."
	for want, s := range map[string]views.Status{
		"good: The cluster is healthy. " + replicated: {Health: "healthy", Chunks: views.Chunks{Total: 1}},
		"warn: Data is available with reduced redundancy. It is down.": {
			Health: "degraded", Chunks: views.Chunks{Degraded: 1}, Conditions: []views.Condition{down}},
		"warn: The cluster is degraded. It is down.": {Health: "degraded", Conditions: []views.Condition{down}},
		"bad: Some data is unavailable. It is down.": {
			Health: "failure", Chunks: views.Chunks{Degraded: 1, Offline: 1}, Conditions: []views.Condition{down}},
		"warn: A metadata server is low on disk space. Its disk is full.": {
			Health: "degraded", Conditions: []views.Condition{{Condition: "metadata-disk-full", Severity: "degraded", Summary: "Its disk is full."}}},
		"bad: The cluster is full. No space is left. (1 more)": {Health: "blocked",
			Conditions: []views.Condition{{Condition: "room-scarce", Severity: "blocked", Summary: "No space is left."}, down}},
		"good: The cluster is healthy. " + replicated + " The loss of 2 blocks of 4 KiB was acknowledged.": {Health: "healthy",
			Lost: 2, Chunks: views.Chunks{Total: 1}},
	} {
		s.CS = servers
		h := NewHeadline(&s)
		got := h.Tone + ": " + h.Verdict + " " + h.Reason
		if h.Problem != nil {
			got += h.Problem.Text()
		}
		if len(h.Others) > 0 {
			got += fmt.Sprintf(" (%d more)", len(h.Others))
		}
		expect(t, got, want)
	}
}

func TestBranchesThatTheVolumeHasLeftAreIndented(t *testing.T) {
	var all []views.Snapshot
	for _, pair := range []string{"a<", "b<a", "c<b", "d<c", "e<b", "f<c"} {
		name, parent, _ := strings.Cut(pair, "<")
		all = append(all, views.Snapshot{UUID: name, Parent: parent, Current: name == "e"})
	}
	got := ""
	for _, n := range Tree(all) {
		got += fmt.Sprintf("%s%d%s ", n.UUID, n.Depth, map[bool]string{true: "/"}[n.Forks])
	}
	expect(t, got, "0 e0 f1 d2/ c1/ b0 a0 ")
}

func TestAChartHasAGapWhereNoServerHasLed(t *testing.T) {
	h := &views.History{Step: 60}
	for _, minute := range []time.Duration{0, 1, 3, 4} {
		h.Samples = append(h.Samples, views.Sample{Start: clock.Now.Add(minute * time.Minute), IO: views.IO{ReadBytes: uint64(minute) << 20}})
	}
	chart := Charts(h, clock)[0]
	expect(t, chart.Top+" "+chart.Series[0].Line, "4 MiB/s M0 100.0 250 75.0 h0M750 25.0 1000 0.0 h0")
}

func TestVolumesAreFoundSortedAndPaged(t *testing.T) {
	var all []*Volume
	for i := range 9 {
		all = append(all, &Volume{Name: fmt.Sprint("DB", i), Size: uint64(i % 4), Degraded: uint64(i % 2)})
	}
	rows, pager := Paginate(SelectVolumes(all, NewSearch("db DEGRADED"), "size"), 3, url.Values{"page": {"99"}, "q": {"x"}}, "page")
	expect(t, fmt.Sprint(rows[0].Name, pager), "DB5{4 4 4 ?page=1&q=x }")
}

func TestTheBusiestAndSlowestVolumesComeFirst(t *testing.T) {
	var all []*Volume
	for i, io := range []views.IO{{}, {Reads: 5, Writes: 6, Latency: 0.001}, {Reads: 10, ReadBytes: 1 << 30, Latency: 0.02}} {
		all = append(all, &Volume{Name: fmt.Sprint(i), IO: io})
	}
	for order, want := range map[string]string{"iops": "120", "-iops": "021", "latency": "210"} {
		rows := SelectVolumes(all, nil, order)
		expect(t, rows[0].Name+rows[1].Name+rows[2].Name, want)
	}
}

func TestConnectSaysWhoSeesALUN(t *testing.T) {
	s := Serving{Targets: []views.Target{{LUNs: []views.LUN{{Volume: "open"}, {Volume: "offline", Offline: true},
		{Volume: "masked", Groups: &[]string{"backup:ro"}}, {Volume: "hidden", Groups: &[]string{}}}}}}
	for volume, want := range map[string]string{"open": "[] false", "offline": "[] true", "masked": "[backup:ro] false", "hidden": "[none] false"} {
		_, ways := s.Ways(NewVolumes([]views.Volume{{Name: volume}}, &views.Status{})[0])
		expect(t, fmt.Sprint(ways[0].Groups, ways[0].Offline), want)
	}
}

func TestInstructionsForPathsThroughSeveralHostsUseMultipath(t *testing.T) {
	portals := []views.Portal{{Address: "192.0.2.1", Host: "a", State: "standby"}, {Address: "192.0.2.2", Host: "b"}}
	s := Serving{Targets: []views.Target{{IQN: "iqn.t", Portals: portals, LUNs: []views.LUN{{Volume: "lun"}}}}}
	_, ways := s.Ways(NewVolumes([]views.Volume{{Name: "lun"}}, &views.Status{})[0])
	expect(t, ways[0].Label(), "192.0.2.2:3260, 192.0.2.1:3260 iqn.t")
	for _, c := range Clients {
		if !c.ISCSI {
			continue
		}
		text := strings.ToLower(fmt.Sprint(c.Steps(ways[0])))
		if strings.Contains(text, "iscsi://") || !strings.Contains(text, "multipath") && !strings.Contains(text, "alua") {
			t.Errorf("%s: %s", c.Name, text)
		}
	}
}

func TestTheMultipathSettingsAreThoseOfTheManual(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/how-to/iscsi.md")
	if err != nil {
		t.Fatal(err)
	}
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	if !strings.Contains(words(string(manual)), words(multipathDevices)) {
		t.Errorf("the manual lacks %s", multipathDevices)
	}
}

func TestAVolumeIsOfferedOnlyWhereItIsServed(t *testing.T) {
	s := Serving{
		FrontEnds: []FrontEnd{{Host: "h1", URLs: []string{"nbd://127.0.0.1:10809/"}}, {Host: "h2", URLs: []string{"nbd://0.0.0.0:10809/", "iscsi://192.0.2.2:3260"}},
			{Host: "h3", URLs: []string{"nbd://192.0.2.3:10809/"}, OnlyExports: true}},
		Exports: []views.NBDExport{{Name: "other", Volume: "a/b", Hosts: []string{"h3"}}, {Name: "moves", Volume: "a/b", Address: "192.0.2.9"}},
		Targets: []views.Target{{IQN: "iqn.t", Portals: []views.Portal{{Address: "192.0.2.7"}, {Address: "2001:db8::7"}}, LUNs: []views.LUN{{Volume: "lun"}}}},
	}
	for volume, want := range map[string]string{
		"DB_1": "h2:10809 DB_1; 127.0.0.1:10809 DB_1; 192.0.2.2:3260 iqn.2014-04.com.pstorage:db-1; ",
		"a/b":  "192.0.2.9:10809 moves; 192.0.2.3:10809 other; ",
		"lun":  "192.0.2.7:3260, [2001:db8::7]:3260 iqn.t; ",
	} {
		nbd, iscsi := s.Ways(NewVolumes([]views.Volume{{Name: volume}}, &views.Status{})[0])
		got := ""
		for _, way := range append(nbd, iscsi...) {
			got += way.Label() + "; "
		}
		expect(t, got, want)
	}
}

func TestISCSIIsNotOfferedForARestrictedVolume(t *testing.T) {
	front := []FrontEnd{{Host: "h1", URLs: []string{"iscsi://192.0.2.1:3260"}},
		{Host: "h2", Aliases: []string{"id2"}, URLs: []string{"iscsi://192.0.2.2:3260"}}}
	type exports = []views.NBDExport
	for name, c := range map[string]struct {
		Serving
		want string
	}{
		"open":       {Serving{Exports: exports{{Volume: "db"}}}, "h1h2"},
		"clients":    {Serving{Exports: exports{{Volume: "db", Clients: []string{"unix"}}}}, ""},
		"read-only":  {Serving{Exports: exports{{Volume: "db", ReadOnly: true}}}, ""},
		"one open":   {Serving{Exports: exports{{Volume: "db", ReadOnly: true}, {Volume: "db"}}}, "h1h2"},
		"address":    {Serving{Exports: exports{{Volume: "db"}, {Volume: "db", Address: "192.0.2.9"}}}, ""},
		"host":       {Serving{Exports: exports{{Volume: "db", Hosts: []string{"h2"}}}}, "h2"},
		"host ID":    {Serving{Exports: exports{{Volume: "db", Hosts: []string{"id2"}}}}, "h2"},
		"snapshot":   {Serving{Exports: exports{{Volume: "db", Snapshot: "s", ReadOnly: true}}}, "h1h2"},
		"name taken": {Serving{Targets: []views.Target{{IQN: "iqn.2014-04.com.pstorage:db"}}}, ""},
	} {
		c.FrontEnds = front
		_, ways := c.Ways(NewVolumes([]views.Volume{{Name: "db"}}, &views.Status{})[0])
		got := ""
		for _, way := range ways {
			got += way.Host
		}
		expect(t, name+": "+got, name+": "+c.want)
	}
}

func TestNamesStayTextInTheCommandsThatAttachAVolume(t *testing.T) {
	nbd := nbdWay("h", url.URL{Scheme: "nbd", Host: "h:1"}, views.NBDExport{Name: "-a,b $(c)"})
	iscsi := Way{Addresses: []string{"h:1"}, Name: "iqn.t:x", LUN: 2, Account: "o'n,e"}
	for want, steps := range map[string][]Instruction{
		`-drive 'file=nbd://h:1/-a,,b%20$%28c%29,format=raw`: qemu(nbd),
		`map --server h:1 -- '-a,b $(c)'`:                    linuxNBD(nbd),
		`-iscsi 'user=o'\''n,,e,password-secret=chap'`:       qemu(iscsi),
		`node.session.auth.username -v 'o'\''n,e'`:           linuxISCSI(iscsi),
		`echo 'node.session.auth.username = o'\''n,e' >>`:    proxmox(iscsi),
		`--authname 'o'\''n,e'`:                              esxi(iscsi),
		`-ChapUsername 'o''n,e'`:                             windows(iscsi),
	} {
		if !strings.Contains(steps[0].Commands, want) {
			t.Errorf("no %s in\n%s", want, steps[0].Commands)
		}
	}
}

func TestAMissingServerStaysAmongTheReplicas(t *testing.T) {
	servers := []views.CS{{ID: 1, Status: "active"}, {ID: 2, Status: "active"}, {ID: 3, Status: "inactive"}, {ID: 4, Status: "active"}}
	for want, members := range map[string][]uint32{
		"2 available: 3 down with 1, 1 with 1, 2 with 1": {1, 2, 3},
		"2 available: 3 down with 0, 1 with 1, 2 with 1": {1, 2}, // the writer has dropped it
		"3 available: 1 with 1, 2 with 1, 4 with 1":      {1, 2, 4},
	} {
		holdings, available := Holdings([]*metapb.Chunk{{Insync: members}}, servers, 3)
		rows := views.Map(holdings, func(h *Holding) string {
			return fmt.Sprintf("%d%s with %d", h.Server.ID, map[bool]string{true: " down"}[h.Down()], h.InSync)
		})
		expect(t, fmt.Sprintf("%d available: %s", available, strings.Join(rows, ", ")), want)
	}
}

func TestHostsWithoutALocationAreGroupedByWhetherTheyStoreData(t *testing.T) {
	s := &views.Status{CS: []views.CS{{Host: "b"}, {Host: "d"}, {Host: "e", Location: "0.0.1"}}}
	got := ""
	for _, rack := range Racks(NewHosts(views.NewHosts(s, views.HA{Nodes: []views.HANode{{Name: "a"}, {Name: "c"}}}, nil, []string{"f"}), nil)) {
		got += fmt.Sprintln(rack.Name, views.Map(rack.Hosts, func(h *Host) string { return h.Name }))
	}
	expect(t, got, "Room 0, row 0, rack 1 [e]\nNo location set [b d]\nWithout chunk servers [a c f]\n")
}

func TestSpaceIsNotFineWhileNewDataGetsFewerReplicas(t *testing.T) {
	for possible, want := range map[uint32]string{0: "", 2: "warnNew data gets only 2 of 3 replicas.", 3: ""} {
		tone, caveat := SpaceWarning(&views.Status{Replication: &views.Replication{Norm: 3, Max: possible}})
		expect(t, tone+caveat, want)
	}
	_, caveat := SpaceWarning(&views.Status{Replication: &views.Replication{Norm: 3, Limit: 2, Max: 1}})
	expect(t, caveat, "New data cannot be written, because only 1 of at least 2 replicas can be placed.")
}

func TestQEMULogsInAsAnAdmittedInitiator(t *testing.T) {
	steps := qemu(Way{Addresses: []string{"h:3260"}, Name: "iqn.t", Allowed: []string{"iqn.a"}})
	if len(steps) != 1 || !strings.HasSuffix(steps[0].Commands, "-iscsi initiator-name=iqn.a") {
		t.Errorf("the instructions are %v", steps)
	}
}

func TestTheOutlookPrefersSustainedGrowth(t *testing.T) {
	c, day := Clock{Now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)}, &views.History{Forecast: &views.Forecast{PerDay: -1 << 30}}
	expect(t, Outlook(&views.Status{}, day, c), Forecast(day, c))
	if got := Outlook(&views.Status{Growth: &views.Growth{PerDay: 1 << 30, FullIn: 3 * 86400}}, day, c); !strings.Contains(got, "full in 3 days") {
		t.Error(got)
	}
}
