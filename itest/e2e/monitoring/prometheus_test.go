//go:build e2e

package monitoring

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/ports"
)

// job is the name of the test's cluster in Prometheus.
const job = "pstorage-test"

// prometheus is a real server on loopback that reads a cluster's pages.
type prometheus struct {
	t       *testing.T
	address string
}

// startPrometheus runs a server with the alerts of docs, which fire at once here.
func startPrometheus(t *testing.T, c *cluster.Cluster) *prometheus {
	var targets []string
	for _, p := range c.Processes() {
		targets = append(targets, p.MetricsAddress())
	}
	config, err := json.Marshal(object{
		"global": object{"scrape_interval": "500ms", "evaluation_interval": "500ms"}, "rule_files": []string{"alerts.yml"},
		"scrape_configs": []object{{"job_name": job, "static_configs": []object{{"targets": targets}}}},
	})
	must(t, err)
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "prometheus.yml"), config, 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "alerts.yml"), regexp.MustCompile(`(?m)^ +for: .*$`).ReplaceAll([]byte(read(t, alertsFile)), nil), 0o600))
	port, err := ports.Free()
	must(t, err)
	p := &prometheus{t, fmt.Sprint("127.0.0.1:", port)}
	server := exec.Command(program(t, "prometheus"), "--config.file="+dir+"/prometheus.yml",
		"--storage.tsdb.path="+dir+"/data", "--web.listen-address="+p.address, "--log.level=error")
	server.Stderr = t.Output()
	must(t, server.Start())
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait() // it says that it was killed
	})
	return p
}

func get(url string) ([]byte, error) {
	reply, err := http.Get(url)
	if err != nil {
		return nil, err
	}
	defer reply.Body.Close()
	return io.ReadAll(reply.Body)
}

// query returns the labels of each series that has a number now.
func (p *prometheus) query(expr string) (all []map[string]string, err error) {
	text, err := get("http://" + p.address + "/api/v1/query?query=" + url.QueryEscape(expr))
	if err != nil {
		return nil, err
	}
	var reply struct {
		Status string
		Data   struct {
			Result []struct {
				Metric map[string]string
				Value  [2]any
			}
		}
	}
	if json.Unmarshal(text, &reply) != nil || reply.Status != "success" {
		return nil, fmt.Errorf("%s: %s", expr, text)
	}
	for _, r := range reply.Data.Result {
		if r.Value[1] != "NaN" {
			all = append(all, r.Metric)
		}
	}
	return all, nil
}

// fires returns a check that the wanted alerts fire, and the unwanted ones do not.
func (p *prometheus) fires(wanted []string, unwanted ...string) func() error {
	return func() error {
		all, err := p.query(`ALERTS{alertstate="firing"}`)
		var names []string
		for _, labels := range all {
			names = append(names, labels["alertname"])
		}
		fires := func(name string) bool { return slices.Contains(names, name) }
		if err != nil || slices.ContainsFunc(unwanted, fires) || len(slices.DeleteFunc(slices.Clone(wanted), fires)) > 0 {
			return fmt.Errorf("these fire: %s; want %v and not %v (%v)", strings.Join(names, ", "), wanted, unwanted, err)
		}
		return nil
	}
}
