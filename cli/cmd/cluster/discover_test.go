package cluster_test

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmd/cluster"
	"pstorage/cli/cmdutil"
	"pstorage/meta/discovery"
)

func TestDiscoverTellsWhatItFindsAndHow(t *testing.T) {
	s := clitest.NewSession(t)
	if r := s.Run("", "discover"); r.Code != cmdutil.ExitNotFound || r.Out != "" ||
		!strings.Contains(r.Err, "DNS TXT records: FAIL\n") || !strings.Contains(r.Err, "no DNS server is configured") {
		t.Errorf("nothing: exit %d, %q, %s", r.Code, r.Out, r.Err)
	}
	paths := discovery.Paths(s.Root, "pcs1")
	if err := os.MkdirAll(paths.Etc, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(paths.BootstrapList(), []byte("10.30.100.101 10.30.100.102:3000"), 0o644); err != nil {
		t.Fatal(err)
	}
	first := regexp.MustCompile(`^\d\d-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3} Discovering using bootstrap lists?: OK\n`)
	for line, want := range map[string]string{"discover": "pcs1\n", "-c pcs1 discover": "10.30.100.101:2510\n10.30.100.102:3000\n"} {
		if r := s.Run("", strings.Fields(line)...); r.Code != cmdutil.ExitOK || r.Out != want || !first.MatchString(r.Err) {
			t.Errorf("%s: exit %d\n%s%s", line, r.Code, r.Out, r.Err)
		}
	}
	var view cluster.Discovered
	r := s.Run("", "-c", "pcs1", "discover", "--json")
	if err := json.Unmarshal([]byte(r.Out), &view); err != nil || r.Err != "" || view.Cluster != "pcs1" ||
		len(view.MDS) != 2 || !view.Ways[0].OK || view.Ways[1].Error == "" {
		t.Errorf("exit %d, %v\n%s%s", r.Code, err, r.Out, r.Err)
	}
	if r := s.Run("", "discover", "-b", "127.0.0.1"); r.Code != cmdutil.ExitUsage {
		t.Errorf("with -b: exit %d, %s", r.Code, r.Err)
	}
}
