package api

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"pstorage/admin/attr"
)

var update = flag.Bool("update", false, "rewrite the golden file")

// Clients are generated from the document, so a change of the golden file may only add to it.
func TestTheDocumentIsValidAndUnchanged(t *testing.T) {
	const golden = "testdata/openapi.json"
	document() // validates it
	var got bytes.Buffer
	if err := json.Indent(&got, append(servedDocument(), '\n'), "", " "); err != nil {
		t.Fatal(err)
	}
	if *update {
		if err := os.WriteFile(golden, got.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(got.Bytes(), ok(os.ReadFile(golden))) {
		t.Errorf("the document differs from %s; run the test with -update, and review the difference", golden)
	}
}

func TestEveryAttributeCanBeSetAndRead(t *testing.T) {
	for _, a := range attr.Table {
		texts := append(slices.Clone(a.Choices), a.Example)
		if strings.HasSuffix(a.Syntax, "|none") {
			texts = append(texts, "none")
		}
		for _, text := range texts {
			want := ok(attr.Values{a.Name: text}.Proto())
			values := ok(newAttributes(attr.NewView(want)).values(""))
			if got := ok(values.Proto()); !proto.Equal(got, want) {
				t.Errorf("%s=%s comes back as %v; Attributes needs a field for it", a.Name, text, values)
			}
		}
	}
}

func TestTheManualHasTheCodesAndLimits(t *testing.T) {
	page := string(ok(os.ReadFile("../../docs/reference/api.md")))
	var listed, want []string
	for _, m := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\| (\\d{3}) \\|").FindAllStringSubmatch(page, -1) {
		listed = append(listed, m[1]+" "+m[2])
	}
	for code, status := range statuses {
		want = append(want, fmt.Sprint(code, " ", status))
	}
	if slices.Sort(listed); !slices.Equal(listed, slices.Sorted(slices.Values(want))) {
		t.Errorf("the manual lists %q, want %q", listed, want)
	}
	l := DefaultLimits
	for _, text := range []string{
		fmt.Sprintf("| %d KiB |", l.Body>>10), fmt.Sprintf("| %v per second, in bursts of up to %d |", l.Rate, l.Burst),
		fmt.Sprintf("| %d |", l.Concurrent), fmt.Sprintf("| %v per second, in bursts of up to %d |", l.FailureRate, l.FailureBurst),
		fmt.Sprintf("| %d, and %d from one address |", l.Connections, l.ConnectionsPerAddress),
	} {
		if !strings.Contains(strings.ReplaceAll(page, ",000", "000"), text) {
			t.Errorf("the manual lacks the limit %q", text)
		}
	}
}
