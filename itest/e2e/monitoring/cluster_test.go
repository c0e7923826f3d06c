//go:build e2e

package monitoring

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/atadisk"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/nbd"
)

// binary is the program under test, built once.
var binary string

func TestMain(m *testing.M) { os.Exit(cluster.WithProgram(&binary, m.Run)) }

const patience = 2 * time.Minute

func TestPrometheusSeesAClusterAndItsTroubles(t *testing.T) {
	t.Parallel()
	smartctl, ctx := atadisk.New(t), eventually.Context(t)
	smartctl.Answer(atadisk.Disk{Pending: 3})
	cache := []string{"-C", filepath.Join(t.TempDir(), "cache"), "-R", "8"}
	c, err := cluster.New(ctx, binary, t.TempDir(),
		cluster.Options{Journal: 32, Metrics: true, Targets: cache, Env: []string{"PSTORAGE_SMARTCTL=" + smartctl.Path}})
	must(t, err)
	defer func() { must(t, c.Stop()) }()
	p := startPrometheus(t, c)
	_, err = c.Run(ctx, "create", "v", "-s", "16M")
	must(t, err)
	client, err := nbd.Connect(c.NBD("v"))
	must(t, err)
	defer client.Close()
	use := func() {
		block := bytes.Repeat([]byte{1}, 4096)
		for range 100 { // chunk servers time only some of their requests
			must(t, errors.Join(client.Write(block, 0), client.Read(block, 0)))
		}
		must(t, client.Flush())
	}

	eventually.Succeeds(t, patience, func() error { use(); return p.fillsDashboard() })
	scheduleBackups(t, c)
	checkPages(t, c)
	eventually.Succeeds(t, patience, p.fires([]string{"PstorageDiskDying"}, "PstorageChunkServerDown", "PstorageCopiesMissing", "PstorageNoLeader"))

	c.CS[2].Kill()
	eventually.Succeeds(t, patience, p.fires([]string{"PstorageChunkServerDown", "PstorageCopiesMissing", "PstorageScrapeFails"}))

	must(t, c.StartCS(ctx, 2))
	eventually.Succeeds(t, patience, p.fires(nil, "PstorageChunkServerDown", "PstorageCopiesMissing"))
}

// scheduleBackups creates a schedule, because only then does the leader have backup metrics.
func scheduleBackups(t *testing.T, c *cluster.Cluster) {
	ctx, dir := eventually.Context(t), t.TempDir()
	must(t, os.WriteFile(dir+"/key", []byte("secret"), 0o600))
	location := " --repo " + dir + "/repository --password-file " + dir + "/key"
	for _, line := range []string{"init" + location, "repo add r" + location, "schedule set s v daily=1"} {
		_, err := c.Run(ctx, strings.Fields("backup "+line)...)
		must(t, err)
	}
	eventually.Succeeds(t, patience, func() error {
		oldest, err := c.MDS[0].Metric(ctx, "pstorage_mds_backup_oldest_seconds")
		if err == nil && oldest == 0 {
			err = errors.New("the volume has no backup")
		}
		return err
	})
}

// fillsDashboard checks that each query of the dashboard has data, with the labels that its legend
// names.
func (p *prometheus) fillsDashboard() error {
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr, LegendFormat string }
		}
	}
	must(p.t, json.Unmarshal([]byte(read(p.t, docs+"grafana/pstorage.json")), &dashboard))
	variables := strings.NewReplacer("$job", job, "$__rate_interval", "1m")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			series, err := p.query(variables.Replace(target.Expr))
			if err != nil || len(series) == 0 {
				return fmt.Errorf("the panel %q has no data for %s (%v)", panel.Title, target.Expr, err)
			}
			for _, label := range matches(`\{\{(\w+)\}\}`, target.LegendFormat) {
				if series[0][label] == "" {
					return fmt.Errorf("the legend of %q names %s, and a series has %v", panel.Title, label, series[0])
				}
			}
		}
	}
	return nil
}

// checkPages checks that the daemons' metrics keep to Prometheus's conventions and are documented,
// and that alerts use no others.
func checkPages(t *testing.T, c *cluster.Cluster) {
	served, manual := map[string]bool{}, read(t, metricsPage)+read(t, docs+"how-to/read-cache.md")
	for _, daemon := range []*cluster.Process{c.MDS[0], c.CS[0], c.Targets} {
		page, err := get("http://" + daemon.MetricsAddress() + "/metrics")
		must(t, err)
		check := exec.Command(program(t, "promtool"), "check", "metrics")
		check.Stdin = bytes.NewReader(page)
		if out, err := check.CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", daemon.Name, err, out)
		}
		for _, name := range matches(`# TYPE (pstorage_\w+)`, string(page)) {
			if served[name] = true; !strings.Contains(manual, "`"+name+"`") {
				t.Errorf("metrics.md lacks %s", name)
			}
		}
	}
	served["pstorage_mds_volume_doubtful"] = true    // only after mds-recover; meta/leader tests it
	served["pstorage_mds_volume_lost_blocks"] = true // only after a loss; meta/leader tests it
	for _, name := range matches(`\b(pstorage_\w+)`, read(t, alertsFile)) {
		if !served[name] {
			t.Errorf("an alert uses %s, which no daemon has", name)
		}
	}
}
