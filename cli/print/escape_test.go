package print

import (
	"bytes"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"pstorage/admin/views"
)

const hostile = "\x1b]0;title\a\r\u009b31m\u202e\x7f\nForged: line"

func TestControlCharactersAreEscapedHoweverTheTextIsSplit(t *testing.T) {
	const text, want = "\u00e4\t\x9b" + hostile, "\u00e4\t\ufffd" + `\u001b]0;title\u0007\u000d\u009b31m\u202e\u007f` + "\nForged: line"
	for at := range len(text) {
		var out strings.Builder
		w := Escaped(&out)
		_, _ = io.WriteString(w, text[:at])
		_, _ = io.WriteString(w, text[at:])
		if out.String() != want {
			t.Errorf("split at %d: %q", at, out.String())
		}
	}
}

func TestEscapedJSONKeepsItsMeaning(t *testing.T) {
	var out bytes.Buffer
	var got string
	if err := JSON(Escaped(&out), hostile); err != nil || json.Unmarshal(out.Bytes(), &got) != nil || got != hostile {
		t.Errorf("%q, %v", out.String(), err)
	}
}

func TestUsersTextsForgeNoLines(t *testing.T) {
	snapshot, target := views.Snapshot{Description: hostile, Clones: []string{hostile}}, views.Target{Comment: hostile, LUNs: []views.LUN{{Disk: hostile}}}
	var out strings.Builder
	_ = SnapshotText(&out, snapshot)
	_ = LUNSnapshotText(&out, snapshot)
	_ = TargetText(&out, target)
	_ = VolumeAttributes(&out, views.Volume{Name: hostile, Link: hostile})
	if text := out.String(); strings.Contains(text, "\nForged") || strings.ContainsAny(text, "\x1b\a\r\u009b\u202e") {
		t.Errorf("%q", text)
	}
	if snapshot.Clones[0] != hostile || target.LUNs[0].Disk != hostile {
		t.Error("the caller's view was changed")
	}
}
