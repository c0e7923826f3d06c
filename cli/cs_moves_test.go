package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// If a machine has a new address, its chunk server uses it only if there is no doubt which one that
// is.
func TestAnAddressIsFollowedWhereThatIsClear(t *testing.T) {
	for name, c := range map[string]struct {
		r       savedAddress
		towards string
		mine    []string
		want    string
	}{
		"chosen, and the metadata servers are reached": {savedAddress{"10.0.0.5:7000", true}, "10.1.0.5", []string{"10.1.0.5", "10.2.0.5"}, "10.1.0.5:7000"},
		"given, and there is one":                      {savedAddress{"10.0.0.5:7000", false}, "10.1.0.5", []string{"10.1.0.5"}, "10.1.0.5:7000"},
		"given, and there are two":                     {savedAddress{"10.0.0.5:7000", false}, "10.1.0.5", []string{"10.1.0.5", "10.2.0.5"}, ""},
		"chosen, no metadata server reached, and two":  {savedAddress{"10.0.0.5:0", true}, "", []string{"10.1.0.5", "10.2.0.5"}, ""},
		"there is none":                                {savedAddress{"10.0.0.5:0", false}, "", nil, ""},
		"IPv6":                                         {savedAddress{"[fd00::5]:7000", true}, "fd00:1::5", nil, "[fd00:1::5]:7000"},
	} {
		got, err := c.r.current(c.towards, c.mine)
		if got != c.want || (err == nil) != (c.want != "") || err != nil && !strings.Contains(err.Error(), "-a HOST:PORT") {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func TestAnAddressIsRemembered(t *testing.T) {
	dir := t.TempDir()
	for _, want := range []savedAddress{{anyAddress, false}, {"10.0.0.5:7000", true}, {"10.0.0.5:7001", false}} {
		if want.address != anyAddress {
			if err := want.save(dir); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := loadAddress(dir); err != nil || got != want {
			t.Errorf("%+v, %v, want %+v", got, err, want)
		}
	}
}

// The machine says where a chunk server stands, unless the place was given.
func TestWhereAChunkServerStands(t *testing.T) {
	a, dir := &app{env: func(string) string { return "" }}, t.TempDir()
	root := t.TempDir()
	a.env = func(name string) string { return map[string]string{"PSTORAGE_ROOT": root}[name] }
	machine := func(host, location string) {
		t.Helper()
		for path, text := range map[string]string{a.layout().HostID(): host, a.layout().Location(): location} {
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	stands := func(given csPlace, host, location string) {
		t.Helper()
		where, err := a.applyPlace(dir, given)
		if err != nil {
			t.Fatal(err)
		}
		if w, err := where(); err != nil || w.Host != host || w.Location == nil || *w.Location != location {
			t.Errorf("%+v, %v, want %s in %q", w, err, host, location)
		}
	}
	machine("alpha", "1.1.1")
	if err := (csPlace{asMachine, asMachine}).save(dir); err != nil {
		t.Fatal(err)
	}
	stands(csPlace{}, "alpha", "1.1.1")
	machine("beta", "")
	stands(csPlace{}, "beta", "")
	stands(csPlace{host: "gamma", location: "0.0.7"}, "gamma", "0.0.7")
	machine("delta", "1.1.2")
	stands(csPlace{}, "gamma", "0.0.7")
	stands(csPlace{host: asMachine, location: asMachine}, "delta", "1.1.2")
	if _, err := a.applyPlace(dir, csPlace{location: "7"}); err == nil {
		t.Error("a bad location is taken")
	}
}

func TestHostsWithoutANameAreNotOneHost(t *testing.T) {
	for name, want := range map[string]bool{"localhost": true, "localhost.localdomain": true, "(none)": true, "": true, "localhost2": false, "alpha": false} {
		if isNameless(name) != want {
			t.Errorf("%q", name)
		}
	}
}
