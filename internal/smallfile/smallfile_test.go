package smallfile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadStopsAtItsLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	if err := Replace(path, []byte("four"), 0o600); err != nil {
		t.Fatal(err)
	}
	if data, err := Read(path, 4); err != nil || string(data) != "four" {
		t.Errorf("at the limit: %q, %v", data, err)
	}
	for _, large := range []string{path, "/dev/zero"} {
		if data, err := Read(large, 3); !errors.Is(err, ErrTooLarge) || data != nil {
			t.Errorf("%s: %q, %v", large, data, err)
		}
	}
}

func TestTextIsDecodedAsWindowsSavesIt(t *testing.T) {
	for saved, want := range map[string]string{
		"": "", "a": "a", "a\xe4\r\n": "a\xe4\r\n", "\xef\xbb\xbfa\r\n": "a\r\n", "\xff\xfe": "",
		"\xff\xfea\x00\xe4\x00\n\x00": "a\u00e4\n", "\xfe\xff\x00a\x00\xe4": "a\u00e4", "\xff\xfea\x00b": "a\ufffd",
	} {
		streamed, err := io.ReadAll(NewDecoder(strings.NewReader(saved)))
		if got := Decode([]byte(saved)); got != want || string(streamed) != want || err != nil {
			t.Errorf("%q: %q and %q, %v; want %q", saved, got, streamed, err, want)
		}
	}
}

func TestAFailedReplacementLeavesOnlyTheOldFile(t *testing.T) {
	path, failure := filepath.Join(t.TempDir(), "f"), errors.New("no space")
	err := errors.Join(Replace(path, []byte("old"), 0o644), ReplaceWith(path, []byte("new"), func(*os.File) error { return failure }))
	entries, _ := os.ReadDir(filepath.Dir(path))
	if data, _ := Read(path, 3); !errors.Is(err, failure) || string(data) != "old" || len(entries) != 1 {
		t.Errorf("%v; the file has %q, the directory %v", err, data, entries)
	}
}

func TestRewriteKeepsLinksAndModes(t *testing.T) {
	target, link := filepath.Join(t.TempDir(), "target"), filepath.Join(t.TempDir(), "link")
	if err := errors.Join(Rewrite(target, nil, 0o640), os.Symlink(target, link), Rewrite(link, []byte("new"), 0o644)); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(target)
	if data, _ := Read(target, 3); err != nil || string(data) != "new" || info.Mode() != 0o640 {
		t.Errorf("the target has %q: %v, %v", data, info, err)
	}
}
