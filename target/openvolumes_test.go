package target

import (
	"errors"
	"slices"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
	"pstorage/target/iscsi"
)

// servedOverISCSI reports whether initiators get volume a. All ways to ask must agree.
func servedOverISCSI(t *testing.T, cfg Config) bool {
	t.Helper()
	catalog := iscsiConfig(&cfg, nil).Catalog
	all, err := catalog.List(t.Context())
	if err != nil || !slices.Contains(names(all), "b") {
		t.Fatalf("listed: %v, %v", all, err)
	}
	listed := slices.Contains(names(all), "a")
	for _, name := range []string{"a", "a@s"} {
		_, lookupErr := block.Lookup(t.Context(), catalog, name)
		d, _, openErr := catalog.Open(t.Context(), name)
		if openErr == nil {
			_ = d.Close()
		}
		if errors.Is(lookupErr, block.ErrNotFound) == listed || errors.Is(openErr, block.ErrNotFound) == listed {
			t.Errorf("%s: listed: %v; lookup: %v; open: %v", name, listed, lookupErr, openErr)
		}
	}
	return listed
}

func TestAVolumeThatAnExportRestrictsIsNoISCSITarget(t *testing.T) {
	effort.Slow(t)
	for why, c := range map[string]struct {
		export *metapb.Export
		served bool
	}{
		"unrestricted":    {&metapb.Export{}, true},
		"on this host":    {&metapb.Export{Hosts: []string{"one"}}, true},
		"to a client":     {&metapb.Export{Clients: []string{"cert:guest1"}}, false},
		"read-only":       {&metapb.Export{ReadOnly: true}, false},
		"on another host": {&metapb.Export{Hosts: []string{"two"}}, false},
		"with an address": {&metapb.Export{Address: "192.0.2.1"}, false},
	} {
		c.export.Name, c.export.Path = "other-name", "/a"
		_, x := newChosen(c.export)
		if got := servedOverISCSI(t, Config{Catalog: x.Volumes, NBDExports: x}); got != c.served {
			t.Errorf("%s: served: %v", why, got)
		}
		_ = x.Volumes.Close()
	}
}

func TestNoVolumeIsAnISCSITargetWhileExportsAreUnknown(t *testing.T) {
	c, x := newChosen()
	c.mute = errors.New("no leader")
	cfg := Config{Catalog: x.Volumes, NBDExports: x}
	if _, _, err := cfg.openVolumes().Open(t.Context(), "a"); err == nil {
		t.Error("the volume is served")
	}
}

func TestAVolumeDoesNotTakeTheNameOfARegisteredTarget(t *testing.T) {
	_, x := newChosen()
	defer x.Volumes.Close()
	cfg := Config{Catalog: x.Volumes, Registered: &Registered{Registry: &oneTarget{target: &targetpb.Target{Name: iscsi.DefaultPrefix + "a"}}}}
	if all, err := cfg.openVolumes().List(t.Context()); err != nil || slices.Contains(names(all), "a") {
		t.Errorf("listed: %v, %v", names(all), err)
	}
	if _, _, err := cfg.openVolumes().Open(t.Context(), "a"); !errors.Is(err, block.ErrNotFound) {
		t.Errorf("opened: %v", err)
	}
}
