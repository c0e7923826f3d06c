package cli

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"pstorage/meta/discovery"
)

func TestDiscoverTellsWhatItFindsAndHow(t *testing.T) {
	s := newSession(t)
	if r := s.run("", "discover"); r.code != exitNotFound || r.out != "" || !strings.Contains(r.err, "DNS TXT records: FAIL\n") || !strings.Contains(r.err, "no name server is set") {
		t.Errorf("nothing: exit %d, %q, %s", r.code, r.out, r.err)
	}
	paths := discovery.Paths(s.root, "pcs1")
	if err := os.MkdirAll(paths.Etc, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(paths.BootstrapList(), []byte("10.30.100.101 10.30.100.102:3000"), 0o644); err != nil {
		t.Fatal(err)
	}
	first := regexp.MustCompile(`^\d\d-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3} Discovering using bootstrap lists?: OK\n`)
	for line, want := range map[string]string{"discover": "pcs1\n", "-c pcs1 discover": "10.30.100.101:2510\n10.30.100.102:3000\n"} {
		if r := s.run("", strings.Fields(line)...); r.code != exitOK || r.out != want || !first.MatchString(r.err) {
			t.Errorf("%s: exit %d\n%s%s", line, r.code, r.out, r.err)
		}
	}
	var view discovered
	r := s.run("", "-c", "pcs1", "discover", "--json")
	if err := json.Unmarshal([]byte(r.out), &view); err != nil || r.err != "" || view.Cluster != "pcs1" || len(view.MDS) != 2 || !view.Ways[0].OK || view.Ways[1].Error == "" {
		t.Errorf("exit %d, %v\n%s%s", r.code, err, r.out, r.err)
	}
	if r := s.run("", "discover", "-b", "127.0.0.1"); r.code != exitUsage {
		t.Errorf("with -b: exit %d, %s", r.code, r.err)
	}
}
