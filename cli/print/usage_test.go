package print

import (
	"strings"
	"testing"

	"pstorage/admin/views"
)

func TestWhatIsNotKnownOfUsageIsNotTold(t *testing.T) {
	known := views.Usage{Name: "a", Size: 10 << 30, Data: 1 << 20}
	known.Count(4096, 3)
	var out strings.Builder
	if err := UsageTable(&out, []views.Usage{known, {UUID: "u"}}); err != nil {
		t.Fatal(err)
	}
	want := "SNAPSHOT  SIZE DATA WRITTEN SPACE\na        10GiB 1MiB    4KiB 12KiB\nu           0B   0B       -     -\n"
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", out.String(), want)
	}
}

func TestSurveysAreTables(t *testing.T) {
	var out strings.Builder
	if err := SurveyTable(&out, []views.Survey{{Name: "a", Size: 10 << 30, Data: 3 << 20, Unique: 1 << 20,
		Shared: 2 << 20, Snapshots: 4 << 20, Replicas: 3, Space: 15 << 20}}); err != nil {
		t.Fatal(err)
	}
	want := "VOLUME  SIZE DATA UNIQUE SHARED SNAPSHOTS SPACE\na      10GiB 3MiB   1MiB   2MiB      4MiB 15MiB\n"
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", out.String(), want)
	}
}
