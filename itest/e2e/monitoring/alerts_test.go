//go:build e2e

package monitoring

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const (
	docs        = "../../../docs/"
	alertsFile  = docs + "prometheus/alerts.yml"
	metricsPage = docs + "reference/metrics.md"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

// program returns the path of a program of Prometheus, or skips the test. test-deps unpacks them,
// since their package would start a server.
func program(t *testing.T, name string) string {
	t.Helper()
	for _, at := range []string{name, "../../../.cache/daemons/usr/bin/" + name} {
		if path, err := exec.LookPath(at); err == nil {
			return path
		}
	}
	t.Skipf("%s is not installed", name)
	return ""
}

// matches returns what the first group of a pattern matches in a text.
func matches(pattern, text string) (all []string) {
	for _, found := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, found[1])
	}
	return all
}

// alerts returns the text of each rule, by its name.
func alerts(t *testing.T) map[string]string {
	all := map[string]string{}
	for _, rule := range strings.Split(read(t, alertsFile), "- alert: ")[1:] {
		name, text, _ := strings.Cut(rule, "\n")
		all[name] = text
	}
	return all
}

// Package catalog checks the links themselves.
func TestTheManualListsEachAlertWithItsRunbook(t *testing.T) {
	t.Parallel()
	runbook := read(t, docs+"troubleshooting/problems.md") + read(t, docs+"troubleshooting/recovery.md")
	rules := alerts(t)
	for name, rule := range rules {
		link := filepath.Join("../troubleshooting", strings.Join(matches(`runbook: (\S+)`, rule), ""))
		if !strings.Contains(read(t, metricsPage), "[`"+name+"`]("+link+")") {
			t.Errorf("metrics.md does not list %s with its runbook", name)
		}
		if !strings.Contains(runbook, "`"+name+"`") {
			t.Errorf("neither problems.md nor recovery.md names %s", name)
		}
	}
	for _, name := range matches("`(Pstorage\\w+)`", runbook+read(t, metricsPage)) {
		if rules[name] == "" {
			t.Errorf("there is no alert %s", name)
		}
	}
}

// A trouble begins after 10 minutes and is repaired two hours later. Series have a value a minute.
const (
	flag     = "0x9 1x119 0x170" // a gauge that is 1 meanwhile
	down     = "1x9 0x119 1x170"
	present  = "_x10 1x119 stale" // a series that is there only meanwhile
	counting = "0x9 1+1x119 120x170"
)

// troubles has, for each alert, series that raise it and no other.
var troubles = map[string]map[string]string{
	"PstorageNoLeader":     {`pstorage_mds_leader{}`: down, `up{}`: "1x300"},
	"PstorageFailure":      {`pstorage_mds_conditions{condition="chunks-offline", severity="failure"}`: present},
	"PstorageRequestsWait": {`pstorage_mds_conditions{condition="no-room", severity="blocked"}`: present},
	"PstorageDataLost": {`pstorage_mds_volume_lost_blocks{volume="/v", acknowledged="false"}`: present,
		`pstorage_mds_conditions{condition="blocks-lost", severity="failure"}`: present},
	"PstorageHealthUnknown": {`pstorage_mds_health{health="unknown"}`: flag, `pstorage_mds_health{health="healthy"}`: down,
		`pstorage_mds_conditions{condition="leader-changed", severity="unknown"}`: present},
	"PstorageVolumeDoubtful": {`pstorage_mds_volume_doubtful{volume="/v"}`: present,
		`pstorage_mds_conditions{condition="volume-doubtful", severity="warning"}`: present},
	"PstorageCopiesMissing": {`pstorage_mds_chunks{health="degraded"}`: flag,
		`pstorage_mds_conditions{condition="chunks-degraded", severity="degraded"}`: present},
	"PstorageBackupFailed": {`pstorage_mds_backup_volumes{schedule="s", state="failed"}`: flag,
		`pstorage_mds_conditions{condition="backup-failed", severity="warning"}`: present},
	"PstorageBackupLate": {`pstorage_mds_backup_volumes{schedule="s", state="late"}`: flag,
		`pstorage_mds_conditions{condition="backup-late", severity="warning"}`: present},
	"PstorageMirrorBehind":       {`pstorage_mds_conditions{condition="mirror-lagging", severity="warning"}`: present},
	"PstorageMirrorSplitBrain":   {`pstorage_mds_conditions{condition="mirror-split-brain", severity="warning"}`: present},
	"PstorageNeedsAttention":     {`pstorage_mds_conditions{condition="authority-expires", severity="warning"}`: present},
	"PstorageChunkServerDown":    {`pstorage_mds_chunk_server_up{cs="1025"}`: down},
	"PstorageMetadataServerDown": {`pstorage_mds_metadata_server_up{mds="2"}`: down},
	"PstorageScrapeFails":        {`up{}`: down, `pstorage_mds_leader{instance="other"}`: "1x300"},
	"PstorageDiskDying":          {`pstorage_disk_smart_state{state="failing"}`: flag, `pstorage_disk_smart_state{state="ok"}`: down},
	"PstorageDiskErrors":         {`pstorage_cs_disk_errors_total{cs="1025"}`: "0x300", `pstorage_cs_bad_blocks_total{cs="1025"}`: counting},
	"PstorageDiskSlow":           {`pstorage_disk_slow{}`: flag},
	"PstorageSpaceLow":           {`pstorage_mds_conditions{condition="room-scarce", severity="warning"}`: present},
	"PstorageFullSoon":           {`pstorage_mds_conditions{condition="space-running-out", severity="warning"}`: present},
	"PstorageRebuildNoSpace":     {`pstorage_mds_conditions{condition="rebuild-no-space", severity="warning"}`: present},
	"PstorageSpaceRunsOut": {`pstorage_mds_space_bytes{kind="allocatable"}`: "3000x9 3000-2x119 9000x170",
		`pstorage_mds_space_bytes{kind="allocatable_total"}`: "10000x300"},
	"PstorageChunkServerFull":   {`pstorage_cs_space_bytes{kind="free"}`: down, `pstorage_cs_space_bytes{kind="total"}`: "2x300"},
	"PstorageRequestsFail":      {`pstorage_volume_errors_total{volume="v"}`: counting},
	"PstorageRequestsSlow":      {`pstorage_mds_client_latency_seconds{}`: flag},
	"PstorageReadCacheDown":     {`pstorage_read_cache_up{}`: down},
	"PstorageResourceNotServed": {`pstorage_mds_ha_resources{state="broken"}`: flag, `pstorage_mds_ha_resources{state="active"}`: down},
	"PstorageFailover":          {`pstorage_mds_ha_decisions_total{reason="node-silent"}`: counting},
	"PstorageNodeSilent":        {`pstorage_mds_ha_nodes{state="silent"}`: flag},
}

// maintenance is a host that is drained and restarted within eight minutes, with a new leader.
var maintenance = map[string]string{
	`up{instance="a"}`: "1x9 0x7 1x280", `pstorage_mds_leader{instance="a"}`: "1x9 stale _x7 0x280", `pstorage_mds_leader{instance="b"}`: "0x9 1x290",
	`pstorage_mds_chunk_server_up{cs="1025"}`: "1x9 0x7 1x280", `pstorage_mds_metadata_server_up{mds="1"}`: "1x9 0x7 1x280",
	`pstorage_mds_chunks{health="degraded"}`: "0x9 90x19 0x270", `pstorage_mds_conditions{condition="chunk-server-down", severity="degraded"}`: "_x10 1x7 stale",
	`pstorage_mds_ha_decisions_total{reason="planned"}`: "0x8 5x290", `pstorage_mds_ha_nodes{state="drained"}`: "0x8 1x9 0x280",
	`pstorage_mds_packs_degraded{}`: "0x9 90x19 0x270", `pstorage_mds_conditions{condition="shards-missing", severity="degraded"}`: "_x10 1x19 stale",
	`pstorage_mds_health{health="unknown"}`: "0x9 1 0x290",
}

// missingShards raises PstorageCopiesMissing while no replica is missing.
var missingShards = map[string]string{`pstorage_mds_chunks{health="degraded"}`: "0x300", `pstorage_mds_packs_degraded{}`: flag,
	`pstorage_mds_conditions{condition="shards-missing", severity="degraded"}`: present}

type object = map[string]any

// unitTest returns a test for promtool. firing says which alert fires at which minutes; empty:
// none.
func unitTest(name string, series map[string]string, firing map[int]string) object {
	var input, checks []object
	for s, values := range series {
		input = append(input, object{"series": strings.Replace(s, "{", `{job="pstorage-pcs1", `, 1), "values": values})
	}
	for minute, alert := range firing {
		want := []object{}
		if alert != "" {
			want = append(want, object{"labels": fmt.Sprintf(`{alertname=%q, job="pstorage-pcs1"}`, alert), "value": 1})
		}
		checks = append(checks, object{"expr": `count by (alertname, job) (ALERTS{alertstate="firing"})`, "eval_time": fmt.Sprint(minute, "m"), "exp_samples": want})
	}
	return object{"name": name, "interval": "1m", "input_series": input, "promql_expr_test": checks}
}

func TestEachAlertFiresAndEndsAndMaintenanceRaisesNone(t *testing.T) {
	t.Parallel()
	quiet := map[int]string{}
	for minute := range 60 {
		quiet[minute] = ""
	}
	tests := []object{unitTest("maintenance", maintenance, quiet), unitTest("shards", missingShards, map[int]string{9: "", 125: "PstorageCopiesMissing", 200: ""})}
	tests = append(tests, unitTest("acknowledged", map[string]string{`pstorage_disk_smart_state{state="warn"}`: "1x300",
		`pstorage_disk_smart_acknowledged{}`: "0x9 1x99 0x190"}, map[int]string{9: "PstorageDiskDying", 11: "", 125: "PstorageDiskDying"}))
	for name := range alerts(t) {
		tests = append(tests, unitTest(name, troubles[name], map[int]string{9: "", 125: name, 200: ""}))
	}
	runPromtool(t, tests...)
}

// The counters appear in minute 30, and never change.
func TestAlertsCountWhatHappenedBeforeTheFirstSample(t *testing.T) {
	t.Parallel()
	const (
		errors    = `pstorage_volume_errors_total{instance="a", volume="v"}`
		failovers = `pstorage_mds_ha_decisions_total{instance="b", reason="node-silent"}`
		up        = `up{instance="a"}`
		leader    = `pstorage_mds_leader{instance="b"}`
		late      = "_x30 1x60"
	)
	runPromtool(t,
		unitTest("opened", map[string]string{errors: late, up: "1x90", leader: "1x90"},
			map[int]string{29: "", 31: "PstorageRequestsFail", 45: ""}),
		unitTest("elected", map[string]string{failovers: late, leader: "0x29 1x60"},
			map[int]string{29: "", 31: "PstorageFailover", 50: ""}),
		unitTest("first scrape", map[string]string{errors: late, failovers: late, up: late, leader: late},
			map[int]string{31: "", 39: "", 41: "", 46: ""}))
}

func TestAnOverdueBackupTaskRaisesAnAlert(t *testing.T) {
	t.Parallel()
	runPromtool(t, unitTest("task", map[string]string{`pstorage_mds_conditions{condition="backup-late", severity="warning"}`: present},
		map[int]string{9: "", 125: "PstorageBackupLate", 200: ""}))
}

// Data is lost in minute 10, no server leads in minutes 100 and 101, and the loss is acknowledged
// in minute 200.
func TestTheLossAlertNamesTheVolumeUntilItIsAcknowledged(t *testing.T) {
	t.Parallel()
	const alert = "PstorageDataLost"
	test := unitTest("loss", map[string]string{
		`pstorage_mds_health{instance="a"}`:                                                 "1x99 stale",
		`pstorage_mds_health{instance="b"}`:                                                 "_x102 1x200",
		`pstorage_mds_volume_lost_blocks{instance="a", volume="/db", acknowledged="false"}`: "_x10 7x89 stale",
		`pstorage_mds_volume_lost_blocks{instance="b", volume="/db", acknowledged="false"}`: "_x102 7x97 stale",
		`pstorage_mds_volume_lost_blocks{instance="b", volume="/db", acknowledged="true"}`:  "_x200 7x100",
	}, map[int]string{9: "", 10: alert, 101: alert, 102: alert, 199: alert, 200: ""})
	test["alert_rule_test"] = []object{{"alertname": alert, "eval_time": "150m", "exp_alerts": []object{{
		"exp_labels":      object{"job": "pstorage-pcs1", "volume": "/db", "severity": "critical"},
		"exp_annotations": object{"summary": "pstorage-pcs1: volume /db has lost data", "runbook": "corruption.md#clear-a-data-loss"},
	}}}}
	runPromtool(t, test)
}

func runPromtool(t *testing.T, tests ...object) {
	t.Helper()
	rules, err := filepath.Abs(alertsFile)
	must(t, err)
	text, err := json.Marshal(object{"rule_files": []string{rules}, "tests": tests}) // JSON is YAML, too
	must(t, err)
	path := filepath.Join(t.TempDir(), "tests.yml")
	must(t, os.WriteFile(path, text, 0o600))
	if out, err := exec.Command(program(t, "promtool"), "test", "rules", path).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
