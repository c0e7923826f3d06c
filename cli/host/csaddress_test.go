package host

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/internal/damagetest"
)

// If a machine has a new address, its chunk server uses it only if there is no doubt which one that
// is.
func TestAnAddressIsFollowedWhereThatIsClear(t *testing.T) {
	for name, c := range map[string]struct {
		r       SavedAddress
		towards string
		mine    []string
		want    string
	}{
		"chosen, and the metadata servers are reached": {SavedAddress{"10.0.0.5:7000", true}, "10.1.0.5", []string{"10.1.0.5", "10.2.0.5"}, "10.1.0.5:7000"},
		"given, and there is one":                      {SavedAddress{"10.0.0.5:7000", false}, "10.1.0.5", []string{"10.1.0.5"}, "10.1.0.5:7000"},
		"given, and there are two":                     {SavedAddress{"10.0.0.5:7000", false}, "10.1.0.5", []string{"10.1.0.5", "10.2.0.5"}, ""},
		"chosen, no metadata server reached, and two":  {SavedAddress{"10.0.0.5:0", true}, "", []string{"10.1.0.5", "10.2.0.5"}, ""},
		"there is none":                                {SavedAddress{"10.0.0.5:0", false}, "", nil, ""},
		"IPv6":                                         {SavedAddress{"[fd00::5]:7000", true}, "fd00:1::5", nil, "[fd00:1::5]:7000"},
	} {
		got, err := c.r.current(c.towards, c.mine)
		if got != c.want || (err == nil) != (c.want != "") || err != nil && !strings.Contains(err.Error(), "-a HOST:PORT") {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func TestAnAddressIsRemembered(t *testing.T) {
	dir := t.TempDir()
	for _, want := range []SavedAddress{{anyAddress, false}, {"10.0.0.5:7000", true}, {"10.0.0.5:7001", false}} {
		if want.Address != anyAddress {
			if err := want.Save(dir); err != nil {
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
	env, dir := &cmdutil.Env{Getenv: func(string) string { return "" }}, t.TempDir()
	root := t.TempDir()
	env.Getenv = func(name string) string { return map[string]string{"PSTORAGE_ROOT": root}[name] }
	machine := func(host, location string) {
		t.Helper()
		for path, text := range map[string]string{env.Layout().HostID(): host, env.Layout().Location(): location} {
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	stands := func(given CSPlace, host, location string) {
		t.Helper()
		where, err := ApplyPlace(env, dir, given)
		if err != nil {
			t.Fatal(err)
		}
		if w, err := where(); err != nil || w.Host != host || w.Location == nil || *w.Location != location {
			t.Errorf("%+v, %v, want %s in %q", w, err, host, location)
		}
	}
	machine("alpha", "1.1.1")
	if err := (CSPlace{AsMachine, AsMachine}).Save(dir); err != nil {
		t.Fatal(err)
	}
	stands(CSPlace{}, "alpha", "1.1.1")
	machine("beta", "")
	stands(CSPlace{}, "beta", "")
	stands(CSPlace{Host: "gamma", Location: "0.0.7"}, "gamma", "0.0.7")
	machine("delta", "1.1.2")
	stands(CSPlace{}, "gamma", "0.0.7")
	stands(CSPlace{Host: AsMachine, Location: AsMachine}, "delta", "1.1.2")
	if _, err := ApplyPlace(env, dir, CSPlace{Location: "7"}); err == nil {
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

// If the metadata servers are on other machines, these have to reach the chunk server too.
func TestAChunkServerListensWhereItReachesTheMetadataServersFrom(t *testing.T) {
	var secure, insecure cmdutil.Env
	var here admin.Networks
	insecure.Insecure = true
	if at, err := addressTowards(&secure, here, []string{"127.0.0.1:2510", "[::1]:2510"}); at != "" || err != nil {
		t.Errorf("beside them: %q, %v", at, err)
	}
	all, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(all, func(a net.Addr) bool { return a.(*net.IPNet).IP.IsGlobalUnicast() })
	if i < 0 {
		t.Skip("this machine has loopback alone")
	}
	own := all[i].(*net.IPNet).IP.String()
	mds := []string{"127.0.0.1:2510", net.JoinHostPort(own, "2510")}
	if at, err := addressTowards(&insecure, here, mds); at != net.JoinHostPort(own, "0") || err != nil {
		t.Errorf("towards %s: %q, %v", own, at, err)
	}
	if at, err := addressTowards(&secure, here, mds); cmdutil.ExitCode(err) != cmdutil.ExitUsage || !strings.Contains(err.Error(), "--insecure-network") {
		t.Errorf("towards %s without --insecure-network: %q, %v", own, at, err)
	}
	const refusal = "this machine has not joined"
	secure.Closed = func() (bool, error) { return false, errors.New(refusal) }
	if at, err := addressTowards(&secure, here, mds); err == nil || err.Error() != refusal {
		t.Errorf("towards a cluster that refuses the machine: %q, %v", at, err)
	}
}

func TestADamagedPlaceIsRefusedUntilItIsGivenAgain(t *testing.T) {
	for _, text := range []string{"", "\x00\x00", "host a\nlocation auuo\n"} {
		dir, env := t.TempDir(), &cmdutil.Env{}
		if err := os.WriteFile(filepath.Join(dir, PlaceName), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := ApplyPlace(env, dir, CSPlace{}); err == nil {
			t.Errorf("%q is accepted", text)
		}
		if _, err := ApplyPlace(env, dir, CSPlace{"a", "0.0.1"}); err != nil {
			t.Errorf("%q is not replaced: %v", text, err)
		}
	}
}

func TestADamagedPlaceIsNotUsed(t *testing.T) {
	dir, env, want := t.TempDir(), &cmdutil.Env{}, CSPlace{"node1", "1.2.3"}
	path := filepath.Join(dir, PlaceName)
	if err := os.WriteFile(path, want.lines(), 0o644); err != nil { // as an older version does
		t.Fatal(err)
	}
	for range 2 { // the first load adds the checksum
		if got, err := loadPlace(env, dir); err != nil || got != want {
			t.Fatalf("%+v, %v", got, err)
		}
	}
	damagetest.Sweep(t, path, "csplace.go", 300, func(damage string) {
		if got, err := loadPlace(env, dir); err == nil && got.valid() && got != want {
			t.Errorf("after %s: %+v", damage, got)
		}
	})
}
