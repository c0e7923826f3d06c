//go:build e2e

package upgrade

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// lostFields returns the fields of an older answer that a newer one lacks, or has with another type
// of value. All elements of a list count together, as some may leave a field out.
func lostFields(older, newer any) (lost []string) {
	was, is := map[string]string{}, map[string]string{}
	collect("", older, was)
	collect("", newer, is)
	for path, kind := range was {
		if is[path] != kind {
			lost = append(lost, fmt.Sprintf("%s was %s, and is %s", path, kind, cmp.Or(is[path], "not there")))
		}
	}
	slices.Sort(lost)
	return lost
}

func collect(path string, value any, kinds map[string]string) {
	switch v := value.(type) {
	case map[string]any:
		for name, field := range v {
			collect(path+"."+name, field, kinds)
		}
	case []any:
		for _, element := range v {
			collect(path+"[]", element, kinds)
		}
	case nil: // a null does not tell the type
	default:
		kinds[path] = fmt.Sprintf("%T", v)
	}
}

func TestLostFieldsAreNamed(t *testing.T) {
	parse := func(text string) (v any) {
		if err := json.Unmarshal([]byte(text), &v); err != nil {
			t.Fatal(err)
		}
		return v
	}
	older := parse(`{"name": "v", "size": 5, "cs": [{"id": 1}, {"id": 2, "tier": 0}]}`)
	if lost := lostFields(older, parse(`{"name": "w", "size": 7, "more": true, "cs": [{"id": 3, "tier": 1}]}`)); len(lost) != 0 {
		t.Errorf("nothing is lost: %v", lost)
	}
	got := strings.Join(lostFields(older, parse(`{"name": "v", "size": "5", "cs": [{"id": 1}]}`)), "; ")
	if want := ".cs[].tier was float64, and is not there; .size was float64, and is string"; got != want {
		t.Errorf("lost: %q, want %q", got, want)
	}
}
