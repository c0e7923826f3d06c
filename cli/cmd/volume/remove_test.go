package volume_test

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
)

func withVolumes(t *testing.T, names ...string) *clitest.Session {
	s := clitest.NewSession(t)
	for _, name := range names {
		s.Must("create", name, "-s", "1G")
	}
	return s
}

func TestRemovingSeveralVolumesAsksOnce(t *testing.T) {
	s := withVolumes(t, "a", "b")
	s.Tty = true
	const question = "  a (1GiB, 0B allocated)\n  b (1GiB, 0B allocated)\nDelete these 2 volumes and all their data? [y/N] "
	if r := s.Run("n\n", "rm", "a", "b"); r.Code != cmdutil.ExitRefused || s.Meta.Files["/a"] == nil || s.Meta.Files["/b"] == nil {
		t.Errorf("declined: exit %d, %q", r.Code, r.Err)
	}
	if r := s.Run("y\n", "delete", "a", "b", "/a"); r.Code != cmdutil.ExitOK || r.Err != question || r.Out != "deleted a\ndeleted b\n" {
		t.Errorf("confirmed: exit %d, %q, %q", r.Code, r.Out, r.Err)
	}
}

func TestRemovingContinuesPastFailuresAndExitsWithTheFirst(t *testing.T) {
	for names, want := range map[string]int{"busy none a": cmdutil.ExitRefused, "none busy a": cmdutil.ExitNotFound} {
		s := withVolumes(t, "a", "busy")
		s.Meta.Files["/busy"].Holder = "client"
		r := s.Run("", strings.Fields("rm -y "+names)...)
		if r.Code != want || r.Out != "deleted a\n" || !strings.Contains(r.Err, "\n  busy: ") || !strings.Contains(r.Err, "\n  none: ") {
			t.Errorf("%s: exit %d, %q, %q", names, r.Code, r.Out, r.Err)
		}
	}
}

func TestRemovingPrintsJSONOnlyForSeveralNames(t *testing.T) {
	s := withVolumes(t, "a", "b")
	if r := s.Must("rm", "-y", "--json", "a"); r.Out != "" {
		t.Errorf("one name: %q", r.Out)
	}
	type outcome struct {
		Name, Code string
		Deleted    bool
	}
	var got []outcome
	r := s.Run("", "rm", "-y", "--json", "a", "b")
	if err := json.Unmarshal([]byte(r.Out), &got); err != nil || !reflect.DeepEqual(got, []outcome{{"a", "not_found", false}, {"b", "", true}}) {
		t.Errorf("%v: %s", err, r.Out)
	}
}

func TestListShowsAllocatedSpaceAndStatus(t *testing.T) {
	s := withVolumes(t, "a")
	for chunks, want := range map[uint64]string{3: "a 1GiB 768MiB 3", 5: "a 1GiB 1GiB 5"} {
		s.Meta.Files["/a"].Chunks, s.Meta.Files["/a"].Effective.ChunkSize = chunks, 256<<20
		if out := s.Must("list").Out; !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("want %q in %s", want, out)
		}
	}
	if out := s.Must("ls", "--json").Out; !strings.Contains(out, `"status": "healthy"`) {
		t.Errorf("no status in %s", out)
	}
}
