//go:build e2e

package upgrade

import (
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pstorage/cs/disk"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/ports"
)

// Dashboards and alerts written for the previous release find its metrics and labels.
func TestMetricsOfTheReleaseAreThere(t *testing.T) {
	has := metricsOf(t, today)
	journaled := disk.OverwritesInPlace(t.TempDir()) // elsewhere, no release has an internal journal
	for _, series := range golden(t, previous.testdata("metrics.txt"), func() []string { return metricsOf(t, previous.program(t)) }) {
		if !slices.Contains(has, series) && (journaled || !strings.HasPrefix(series, "pstorage_cs_journal_")) {
			t.Errorf("%s is not there any more", series)
		}
	}
}

var (
	ownSeries  = regexp.MustCompile(`(?m)^(pstorage_\w+)(\{[^}]*\})? `)
	labelValue = regexp.MustCompile(`="(?:[^"\\]|\\.)*"`)
)

// metricsOf lists the metrics of all roles after a volume was used, each with the names of its
// labels.
func metricsOf(t *testing.T, program string) (names []string) {
	t.Helper()
	port, err := ports.Free()
	if err != nil {
		t.Fatal(err)
	}
	u, err := cluster.StartUp(eventually.Context(t), program, filepath.Join(t.TempDir(), "data"), "--metrics", ports.Local(port))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if _, err := u.Stop(); err != nil {
			t.Error(err)
		}
	}()
	client, err := nbd.Connect(u.NBD("demo"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()
	if err := client.Write(make([]byte, mib), 0); err != nil {
		t.Fatal(err)
	}
	reply, err := http.Get("http://" + ports.Local(port) + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Body.Close()
	page, err := io.ReadAll(reply.Body)
	if err != nil {
		t.Fatal(err)
	}
	for _, series := range ownSeries.FindAllStringSubmatch(string(page), -1) {
		names = append(names, series[1]+labelValue.ReplaceAllString(series[2], ""))
	}
	slices.Sort(names)
	return slices.Compact(names)
}
