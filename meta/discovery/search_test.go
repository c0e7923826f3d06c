package discovery

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// askedDNS tells from an error whether the search asked name servers.
func askedDNS(err error) bool { return err != nil && strings.Contains(err.Error(), "DNS SRV records") }

// newNode returns a node in a folder of its own, without any name server. It does not use zeroconf.
func newNode(t *testing.T) Layout {
	t.Helper()
	paths := Paths(t.TempDir(), "pcs1")
	if err := os.MkdirAll(paths.Etc, 0o755); err != nil {
		t.Fatal(err)
	}
	return paths
}

func TestOthersAreAskedOnlyWhereNoServerIsKnown(t *testing.T) {
	paths := newNode(t)
	if got, err := Resolve(t.Context(), nil, paths); !errors.Is(err, ErrUnknown) || !askedDNS(err) || strings.Contains(err.Error(), "Zeroconf") {
		t.Errorf("nothing is known: %v, %v", got, err)
	}
	for _, known := range []struct {
		how      string
		prepare  func() error
		explicit []string
		want     string
	}{
		{"explicitly", func() error { return nil }, []string{"a:1"}, "a:2"},
		{"learned", func() error { return Learn(paths, []string{"b:2"}) }, nil, "b:2"},
		{"listed", func() error { return os.WriteFile(paths.BootstrapList(), []byte("c:1"), 0o644) }, nil, "c:2 b:2"},
	} {
		if err := known.prepare(); err != nil {
			t.Fatal(err)
		}
		if got, err := Resolve(t.Context(), known.explicit, paths); err != nil || strings.Join(got, " ") != known.want {
			t.Errorf("%s: %v, %v; want %s", known.how, got, err, known.want)
		}
	}
	if err := os.WriteFile(paths.BootstrapList(), []byte("http://c"), 0o644); err != nil {
		t.Fatal(err)
	}
	if got, err := Resolve(t.Context(), nil, paths); !errors.Is(err, ErrAddress) || askedDNS(err) {
		t.Errorf("a list that cannot be read: %v, %v", got, err)
	}
}

func TestOthersAreAskedNowAndThenWhereServersAre(t *testing.T) {
	paths := newNode(t)
	synctest.Test(t, func(t *testing.T) {
		where := Follow(nil, paths)
		for step, want := range []bool{true, false, false, true} {
			if _, err := where(); !errors.Is(err, ErrUnknown) || askedDNS(err) != want {
				t.Errorf("after %d steps: %v", step, err)
			}
			time.Sleep(followInterval/3 + time.Millisecond)
		}
	})
	if err := Learn(paths, []string{"b:2"}); err != nil {
		t.Fatal(err)
	}
	for _, explicit := range [][]string{nil, {"b:1"}} {
		if got, err := Follow(explicit, paths)(); err != nil || !slices.Equal(got, []string{"b:2"}) {
			t.Errorf("with %v: %v, %v", explicit, got, err)
		}
	}
}

func TestClustersOfThisMachineAreFound(t *testing.T) {
	root := t.TempDir()
	for _, name := range []string{"pcs2", "pcs1", "not a name", "empty"} {
		list := Paths(root, name).BootstrapList()
		text := []byte("10.0.0.1")
		if name == "empty" {
			text = nil
		}
		if err := errors.Join(os.MkdirAll(filepath.Dir(list), 0o755), os.WriteFile(list, text, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	var ways []string
	tell := func(a Attempt) { ways = append(ways, a.Way) }
	if got := Clusters(t.Context(), Paths(root, ""), tell); !slices.Equal(got, []string{"pcs1", "pcs2"}) {
		t.Errorf("%q", got)
	}
	if want := []string{"bootstrap lists", "DNS TXT records", "DNS zone transfer"}; !slices.Equal(ways, want) {
		t.Errorf("by %q, want %q", ways, want)
	}
}
