package meta

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/internal/reason"
	"pstorage/internal/release"
	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/targetpb"
)

func TestEachHandshakeTellsTheOldestReleaseFromTheOneBefore(t *testing.T) {
	register := func(r *metapb.Register) any {
		return &metapb.FromServer{Message: &metapb.FromServer_Register{Register: r}}
	}
	attend := func(version string, checksDeletion bool) any {
		return &metapb.FromDaemon{Hello: &metapb.Daemon{Version: version, ChecksDeletion: checksDeletion}}
	}
	renew := func(h *metapb.Held) any { return &metapb.RenewRequest{Held: []*metapb.Held{h}} }
	for name, c := range map[string]struct{ old, accepted any }{
		"join":         {&metapb.JoinMdsRequest{Level: 14}, &metapb.JoinMdsRequest{Level: 15}},
		"member":       {&metapb.PresentMdsRequest{Level: 14}, &metapb.PresentMdsRequest{Level: 15}},
		"chunk server": {register(&metapb.Register{Packs: true}), register(&metapb.Register{TriesClearing: true})},
		"heartbeat":    {register(&metapb.Register{}), &metapb.FromServer{}},
		"targets":      {&targetpb.SyncRequest{Features: 2}, &targetpb.SyncRequest{Features: 4}},
		"HA":           {&hapb.FromNode{Hello: &hapb.Hello{Features: 2}}, &hapb.FromNode{Hello: &hapb.Hello{Features: 4}}},
		"daemon":       {attend("0.5.0+f9c439c3", true), attend("0.6.0+07c2807d", true)},
		"unnumbered":   {attend("7bc310bb", false), attend("nightly", true)},
		"open":         {&metapb.OpenRequest{ChecksDeletion: true}, &metapb.OpenRequest{KeepsPromise: true}},
		"lease":        {renew(&metapb.Held{WriteCache: new(uint32(0))}), renew(&metapb.Held{Promise: new(uint64(0))})},
		"takeover":     {renew(&metapb.Held{}), renew(&metapb.Held{Unreconciled: []uint32{0}})},
		"reader":       {&metapb.GetChunksRequest{Info: true}, &metapb.GetChunksRequest{Info: true, ChecksDeletion: true}},
		"snapshot":     {&metapb.OpenSnapshotRequest{Name: "s"}, &metapb.OpenSnapshotRequest{Name: "s", KnowsMasks: true}},
	} {
		var programs oldPrograms
		if err := programs.check(t.Context(), c.accepted); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if err := programs.check(t.Context(), c.old); !errors.Is(reason.Keep(errors.New(name), err), release.ErrTooOld) {
			t.Errorf("%s: an old program gets %v", name, err)
		}
	}
}

func TestARefusedProgramIsReportedWhileItCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var programs oldPrograms
		report := func() (text string) {
			programs.conditions(nil, func(c health.Condition) { text += c.Object + " " + c.What })
			return text
		}
		_ = programs.check(t.Context(), &metapb.FromDaemon{Hello: &metapb.Daemon{Kind: "mount", Host: "b"}})
		time.Sleep(refusalLasts)
		_ = programs.check(t.Context(), &targetpb.SyncRequest{HostName: "b"})
		for _, want := range []string{": mount, targetd", ": targetd"} {
			if got := report(); !strings.HasPrefix(got, "b ") || !strings.HasSuffix(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
			time.Sleep(refusalLasts)
		}
		if got := report(); got != "" {
			t.Errorf("still reported: %s", got)
		}
	})
}
