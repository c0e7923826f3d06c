package cli

import (
	"strings"
	"testing"

	"pstorage/meta/client"
)

func TestOfWhatIsNotThereTheCommandIsNamed(t *testing.T) {
	for line, want := range map[string]string{
		"creat x -s 1G":         `there is no command "creat"; did you mean create?`,
		"load-licence -p X":     "did you mean load-license?",
		"statt":                 "did you mean stat?",
		"craete x --size 1G":    "did you mean create?",
		"health":                "did you mean stat?",
		"config":                "did you mean get-config, set-config?",
		"iscsi lun-ad -t x -l1": "did you mean lun-add?",
		"snapshot remove x":     "did you mean delete?",
		"nothinglike -x":        `there is no command "nothinglike"` + "\n",
		"ls --recursve":         "did you mean --recursive?",
		"ls --nothinglike":      "unknown flag: --nothinglike\n",
		"ls -q":                 "unknown shorthand flag: 'q'",
		"-q creat":              "unknown shorthand flag: 'q'",
	} {
		if r := newSession(t).run("", strings.Fields(line)...); r.code != exitUsage || !strings.Contains(r.err, want) {
			t.Errorf("%s: exit %d, %s; want %s", line, r.code, r.err, want)
		}
	}
}

func TestSlipsBetweenWords(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want int
	}{{"", "", 0}, {"stat", "stat", 0}, {"statt", "stat", 1}, {"tsat", "stat", 1}, {"", "ls", 2}, {"creat", "create", 1}, {"abc", "xyz", 3}, {"ca", "abc", 3}} {
		if got := slips(c.a, c.b); got != c.want || slips(c.b, c.a) != got {
			t.Errorf("%q and %q: %d, want %d", c.a, c.b, got, c.want)
		}
	}
}

func TestSilentMetadataServersAreNamedOnce(t *testing.T) {
	var said strings.Builder
	a := &app{err: &said, env: func(string) string { return t.TempDir() }}
	for range 2 {
		a.reportUnreachable(client.Silence{Known: 3, Silent: []string{"10.0.0.2:2511", "[fd00::3]:2511"}})
	}
	const want = "2 of 3 metadata servers do not answer (10.0.0.2:2510, [fd00::3]:2510): the cluster goes on when more than half of them do"
	if got := said.String(); got != want+"; waiting\n" {
		t.Errorf("%q", got)
	}
	if got := a.unavailableReason("connection error: desc = transport: refused; gave up: context deadline exceeded"); !strings.HasPrefix(got, want+" (is mdsd") {
		t.Errorf("%q", got)
	}
	if got := (&app{}).unavailableReason(`connection error: desc = "transport: Error while dialing"; gave up: deadline`); strings.Contains(got, "transport") || !strings.Contains(got, "no metadata server answered") {
		t.Errorf("%q", got)
	}
}
