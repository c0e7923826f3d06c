package attr_test

import (
	"testing"

	"pstorage/admin/attr"
)

func TestEncodingAndCompressionAreValidated(t *testing.T) {
	for name, cases := range map[string]map[string]bool{
		"encoding":    {"none": true, "2+1": true, "8+3": true, "1+2": false, "9+1": false, "4+0": false, "4+4": false, "4": false, "4+2+1": false},
		"compression": {"none": true, "zstd": true, "lz4": false},
	} {
		for text, valid := range cases {
			a, err := attr.Values{name: text}.Proto()
			if (err == nil) != valid || valid && attr.ValuesOf(a)[name] != text {
				t.Errorf("%s=%s: %v, %v", name, text, a, err)
			}
		}
	}
}
